package routing

import (
	"container/heap"
	"fmt"
	"slices"
	"sync"
	"time"

	"skerry.internal/coordinator/internal/fleet/fit"
)

const (
	// rankFrom is the number of connected runners from which placement keeps rankings.
	rankFrom = 256
	// rankingLife is how long placement may overlook a runner that has become better.
	rankingLife = time.Second
	// maxRankings limits the kinds of request that have a ranking.
	maxRankings = 16
)

// A ranking is a heap of the runners that fitted one kind of request when it was made.
// It lets a placement read a few runners instead of all.
type ranking struct {
	mu      sync.Mutex
	request fit.Request
	runners []fit.Runner
	filled  bool
}

// best returns the preferred runner, or "" if none of the ranked ones still fits.
// all reads every runner, and one reads a single one. The result fits by current data.
func (r *ranking) best(all func() []fit.Runner, one func(name string) fit.Runner) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.filled {
		r.runners, r.filled = slices.DeleteFunc(all(), func(p fit.Runner) bool { return !r.fits(p) }), true
		heap.Init(r)
	}
	for current := map[string]bool{}; len(r.runners) > 0; {
		name := r.runners[0].Name
		if current[name] {
			return name
		}
		current[name] = true
		if now := one(name); r.fits(now) {
			r.runners[0] = now
			heap.Fix(r, 0)
		} else {
			heap.Pop(r)
		}
	}
	return ""
}

func (r *ranking) fits(p fit.Runner) bool {
	return fit.Workspace.Fits(&fit.Host{Runner: p}, &fit.Work{Request: r.request})
}

// Len implements heap.Interface.
func (r *ranking) Len() int { return len(r.runners) }

// Less implements heap.Interface.
func (r *ranking) Less(i, j int) bool {
	return fit.Prefer(r.runners[i], r.runners[j], r.request) < 0
}

// Swap implements heap.Interface.
func (r *ranking) Swap(i, j int) { r.runners[i], r.runners[j] = r.runners[j], r.runners[i] }

// Push implements heap.Interface.
func (r *ranking) Push(p any) { r.runners = append(r.runners, p.(fit.Runner)) } //nolint:forcetypeassert // the heap's element

// Pop implements heap.Interface.
func (r *ranking) Pop() any {
	last := r.runners[len(r.runners)-1]
	r.runners = r.runners[:len(r.runners)-1]
	return last
}

// rankings holds the rankings of the last rankingLife.
type rankings struct {
	mu     sync.Mutex
	byKind map[rankingKind]*ranking
}

// rankingKind is all that the order depends on. The project decides which volumes count.
type rankingKind struct{ project, request string }

// of returns the ranking for a request, or nil if there are too many.
func (s *rankings) of(project string, req fit.Request) *ranking {
	kind := rankingKind{project, fmt.Sprintf("%#v", req)}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKind[kind] == nil && len(s.byKind) < maxRankings {
		if s.byKind == nil {
			s.byKind = map[rankingKind]*ranking{}
		}
		s.byKind[kind] = &ranking{request: req}
		time.AfterFunc(rankingLife, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.byKind, kind)
		})
	}
	return s.byKind[kind]
}
