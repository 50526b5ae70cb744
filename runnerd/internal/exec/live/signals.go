package live

import (
	"context"
	"time"
)

// noticeTime is how long after its notice a scheduler's SIGTERM may reach the daemon.
const noticeTime = 4 * time.Second

// Signalled notes that a pilot's scheduler is signalling all of the job's processes, or is about to.
func (s *Set) Signalled() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.signalled = time.Now()
	s.terminated = s.terminated || s.cutOff != nil
}

// EndedBySignal reports whether the scheduler's SIGTERM may have caused an end that is seen now. Shortly
// after Signalled, it waits for that to be known. A script can exit with 0 when its child has got the signal.
func (s *Set) EndedBySignal(ctx context.Context) bool {
	s.mu.Lock()
	terminated, left := s.terminated, time.Until(s.signalled.Add(noticeTime))
	s.mu.Unlock()
	if terminated || left <= 0 {
		return terminated
	}
	select {
	case <-s.cut:
		return true
	case <-time.After(left):
	case <-ctx.Done():
	}
	return false
}
