package task

import "sync"

// Counter counts what each of those who share something has of it, such as
// calls under way.
type Counter struct {
	mu   sync.Mutex
	held map[string]uint32
}

// Take counts one more, of at most most.
func (s *Counter) Take(key string, most uint32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held[key] >= most {
		return false
	}
	if s.held == nil {
		s.held = make(map[string]uint32)
	}
	s.held[key]++
	return true
}

// Give undoes a successful Take.
func (s *Counter) Give(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held[key]--; s.held[key] == 0 {
		delete(s.held, key)
	}
}

// Of returns the current count of key.
func (s *Counter) Of(key string) uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.held[key]
}
