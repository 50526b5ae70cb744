package upkeep

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
)

// spaceWatch knows how much room is left. What it read counts for a multiple of the
// time that reading took, so that asking costs a busy runner little.
type spaceWatch struct {
	keeper *Keeper
	free   atomic.Int64 // bytes of the file system, at the last reading

	mu      sync.Mutex
	expires time.Time
	limits  []Limit
}

const spaceTTL, spaceTTLFactor = time.Second, 100

func (s *spaceWatch) get(ctx context.Context) (_ []Limit, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if began := time.Now(); began.After(s.expires) {
		if s.limits, err = s.read(ctx); err == nil {
			s.expires = time.Now().Add(min(spaceTTL, spaceTTLFactor*time.Since(began)))
		}
	}
	return s.limits, err
}

func (s *spaceWatch) read(ctx context.Context) (limits []Limit, err error) {
	cfg := &s.keeper.cfg
	var fs unix.Statfs_t
	if err := s.keeper.store.Statfs(s.keeper.dir, &fs); err != nil {
		return nil, fmt.Errorf("free space: %w", err)
	}
	var stats cas.Stats
	if cfg.MaxBytes > 0 || cfg.MaxObjects > 0 {
		if stats, err = s.keeper.store.Stats(ctx); err != nil {
			return nil, fmt.Errorf("size of the store: %w", err)
		}
	}
	times := func(n uint64, size int64) int64 { return int64(min(n, math.MaxInt64/2/uint64(size))) * size }
	disk := func(unit, key string, reserve, used, free int64) {
		if reserve > 0 {
			limits = append(limits, Limit{Text: fmt.Sprintf("%d %s kept free on the runner's disk (store.%s%s)", reserve, unit, key, cfg.Within),
				Counts: unit != "bytes", Unit: unit, Used: used, Left: free - reserve, Low: reserve / 2, Reserve: reserve})
		}
	}
	store := func(unit, format string, most, used int64) {
		if most > 0 {
			limits = append(limits, Limit{Text: fmt.Sprintf(format, most), Store: true, Counts: unit != "bytes", Unit: unit, Used: used, Left: most - used, Low: most / 10})
		}
	}
	s.free.Store(times(fs.Bavail, fs.Bsize))
	s.keeper.metrics.free.Set(float64(times(fs.Bavail, fs.Bsize)))
	disk("bytes", "min_free", cfg.MinFree, times(fs.Blocks-fs.Bfree, fs.Bsize), times(fs.Bavail, fs.Bsize))
	if fs.Files > 0 { // others make inodes as they need them
		disk("inodes", "min_free_inodes", cfg.MinFreeInodes, times(fs.Files-fs.Ffree, 1), times(fs.Ffree, 1))
	}
	store("bytes", "%d bytes of the runner's store (store.max_bytes)", cfg.MaxBytes, stats.PackBytes)
	store("objects", "%d objects in the runner's store (store.max_objects)", cfg.MaxObjects, stats.Objects)
	return limits, nil
}

// forget makes the next get read anew.
func (s *spaceWatch) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expires = time.Time{}
}

// Limit is the state of one of the limits in Config, in its own unit.
type Limit struct {
	// Text names the limit and its key for errors.
	Text string
	// Store limits apply to the store, the others to the file system. Counts limits
	// count objects or inodes, which Unit names, instead of bytes.
	Store, Counts bool
	Unit          string
	// Left is what can be added before the limit; it is negative beyond it. Space
	// is low when Left is less than Low.
	Used, Left, Low int64
	// Reserve is what a limit of the file system keeps free.
	Reserve int64
}

// Refusal is the retryable error for work beyond the limit.
func (l Limit) Refusal() *problem.Error {
	e := problem.New(connect.CodeResourceExhausted, problem.LimitExceeded,
		"try again later, use another runner, or ask an admin to free space (skerry runner storage)",
		"the runner has no free space for new work: it has reached the limit of %s", l.Text).Retry()
	e.Limit = l.Text
	return e
}

// Limits returns the limits that are set, always in the same order.
func (k *Keeper) Limits(ctx context.Context) ([]Limit, error) { return k.space.get(ctx) }

// Refresh makes the next call of Limits read them again. They are cached for up to a second.
func (k *Keeper) Refresh() { k.space.forget() }

// Refused counts work that was refused for lack of space.
func (k *Keeper) Refused() { k.metrics.refused.Inc() }

// tight reports that a collection should make room: well before work is refused.
func (s *spaceWatch) tight(ctx context.Context) bool {
	limits, _ := s.get(ctx) // Admit tells
	return slices.ContainsFunc(limits, func(l Limit) bool { return l.Left < l.Low })
}

// Admit refuses new work when the host has too little room for it: a typed,
// retryable error that says which limit.
func (k *Keeper) Admit(ctx context.Context) error {
	limit, err := k.passed(ctx)
	if limit != nil { // by figures of a moment ago: somebody may have made room since
		k.space.forget()
		limit, err = k.passed(ctx)
	}
	if err != nil || limit == nil {
		return err
	}
	k.Refused()
	return limit.Refusal()
}

// Exceeded returns the limit for which Admit refuses work, or "" if none is known.
func (k *Keeper) Exceeded(ctx context.Context) string {
	if limit, _ := k.passed(ctx); limit != nil {
		return limit.Text
	}
	return ""
}

// passed returns the first limit that is passed, or nil.
func (k *Keeper) passed(ctx context.Context) (*Limit, error) {
	limits, err := k.space.get(ctx)
	if i := slices.IndexFunc(limits, func(l Limit) bool { return l.Left < 0 }); i >= 0 {
		return &limits[i], nil
	}
	return nil, err
}
