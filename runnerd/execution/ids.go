package execution

import (
	"context"
	"fmt"
	"sync"
	"time"

	"skerry.internal/proto/ids"
	"skerry.internal/runnerd/journal"
)

// idSource makes ids that carry the runner's number and sort behind all earlier ones.
type idSource struct {
	now func() time.Time

	mu     sync.Mutex
	number uint32
	lastMS int64
}

func (s *idSource) setNumber(n uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.number = n
}

func (s *idSource) next(kind ids.Kind) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastMS = max(s.now().UnixMilli(), s.lastMS+1)
	return ids.New(kind, s.number, time.UnixMilli(s.lastMS)).String()
}

// resume keeps new ids behind old ones though the clock went back.
func (s *idSource) resume(ctx context.Context, j *journal.Journal) error {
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
