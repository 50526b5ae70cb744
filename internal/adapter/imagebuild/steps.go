package imagebuild

import (
	"context"
	"sync"
)

// Steps tracks the steps that one agent's builds are running. The zero value is ready for use.
type Steps struct {
	running sync.Map // of chan struct{}, by cache name
}

// enter waits for an equal step that is running, whose result is then cached. If that one
// fails, those that waited run concurrently, so that each does not wait for the others' failures.
func (s *Steps) enter(ctx context.Context, name string) (leave func()) {
	if s == nil {
		return func() {}
	}
	done := make(chan struct{})
	other, loaded := s.running.LoadOrStore(name, done)
	if first, ok := other.(chan struct{}); ok && loaded {
		select {
		case <-first:
		case <-ctx.Done():
		}
		return func() {}
	}
	return func() {
		s.running.Delete(name)
		close(done)
	}
}
