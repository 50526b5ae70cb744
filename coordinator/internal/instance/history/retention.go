package history

import (
	"context"
	"maps"
	"slices"
	"time"
)

// Retention limits the records that have an end.
type Retention struct {
	MaxAge     time.Duration
	MaxRecords int
}

// unknownFor is how long a coordinator that lags may lack an agent whose records it has copied.
const unknownFor = 10 * time.Minute

// prune takes the records beyond MaxRecords from the agents that have the most, so that none can
// push out another's. It keeps their faults longest.
func (r Retention) prune(ctx context.Context, db *Database, now time.Time, hasAgent func(string) bool) error {
	return db.write(ctx, func(t table) error {
		if err := t.exec(ctx, "DELETE FROM records WHERE stopped < ?", now.Add(-r.MaxAge).UnixMilli()); err != nil {
			return err
		}
		counts, agent, n := map[string]int{}, "", 0
		err := t.each(ctx, []any{&agent, &n}, func() { counts[agent] = n }, "SELECT agent, count(*) FROM records GROUP BY agent")
		share := fairShare(slices.Sorted(maps.Values(counts)), r.MaxRecords)
		for agent, n := range counts {
			switch {
			case err != nil:
			case !hasAgent(agent):
				err = t.exec(ctx, "DELETE FROM records WHERE agent = ? AND created < ?", agent, now.Add(-unknownFor).UnixMilli())
			case n > share:
				err = t.exec(ctx, `DELETE FROM records WHERE position IN
					(SELECT position FROM records WHERE agent = ? AND stopped IS NOT NULL ORDER BY hit, id LIMIT ?)`, agent, n-share+share/20)
			}
		}
		return err
	})
}

// fairShare returns the highest limit per agent that keeps the sum of the sorted counts within total.
func fairShare(counts []int, total int) int {
	left := total
	for i, n := range counts {
		if share := left / (len(counts) - i); n > share {
			return share
		}
		left -= n
	}
	return total
}
