package pools

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const jobRetry = time.Second

// jobs runs the background work that plans decide on.
type jobs struct {
	logger  *slog.Logger
	running sync.WaitGroup

	mu   *monitor
	byID map[string]*job // by the id of what they change
}

// job is background work that is running, or has failed recently.
type job struct {
	// pilot and held are what a move has reserved.
	pilot string
	held  *skerryv1.Held
	err   error
	ended time.Time
}

// start runs do unless a job of that id is running or has just failed. It needs mu,
// and returns the job if it started.
func (s *jobs) start(ctx context.Context, id string, do func() error) *job {
	if !s.mayStart(id) {
		return nil
	}
	last, j := s.byID[id], &job{}
	s.byID[id] = j
	s.running.Go(func() {
		err := do()
		if err != nil && ctx.Err() == nil && (last == nil || last.err.Error() != err.Error()) {
			s.logger.InfoContext(ctx, "step of a pool will be retried", "id", id, "error", err)
		}
		s.mu.update(func() {
			if j.err, j.ended = err, time.Now(); err == nil {
				delete(s.byID, id)
			}
		})
	})
	return j
}

// mayStart reports whether start would run a job. It needs mu.
func (s *jobs) mayStart(id string) bool {
	last := s.byID[id]
	return last == nil || !last.ended.IsZero() && time.Since(last.ended) >= jobRetry
}

// active reports whether a job is running. It needs mu.
func (s *jobs) active(id string) bool {
	j := s.byID[id]
	return j != nil && j.ended.IsZero()
}

// forget drops old failures. It needs mu.
func (s *jobs) forget() {
	maps.DeleteFunc(s.byID, func(_ string, j *job) bool { return j.err != nil && time.Since(j.ended) > 5*jobRetry })
}
