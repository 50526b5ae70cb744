package live

import (
	"context"
	"fmt"
	"sync"
	"time"

	"skerry.internal/proto/ids"
	"skerry.internal/runnerd/journal"
)

// IDSource makes ids that carry the runner's number and sort behind all earlier ones.
type IDSource struct {
	Now func() time.Time

	mu     sync.Mutex
	number uint32
	lastMS int64
}

// SetNumber sets the runner's number.
func (s *IDSource) SetNumber(n uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.number = n
}

// Next returns a new id.
func (s *IDSource) Next(kind ids.Kind) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastMS = max(s.Now().UnixMilli(), s.lastMS+1)
	return ids.New(kind, s.number, time.UnixMilli(s.lastMS)).String()
}

// Resume keeps new ids behind old ones though the clock went back.
func (s *IDSource) Resume(ctx context.Context, j *journal.Journal) error {
	last, err := j.LastExecution(ctx)
	if err != nil || last == "" {
		return err
	}
	id, err := ids.Parse(ids.Execution, last)
	if err != nil {
		return fmt.Errorf("recover executions: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastMS = id.Time().UnixMilli()
	return nil
}

// Foreign reports whether an execution has its id from another runner, which held it.
func (s *IDSource) Foreign(execution string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	id, err := ids.Parse(ids.Execution, execution)
	return err == nil && s.number != 0 && id.Runner() != s.number
}
