package startqueue

import (
	"container/heap"
	"time"
)

// timer's action must check that it still applies.
type timer struct {
	at     time.Time
	action func()
}

type timers []timer

func (h timers) Len() int           { return len(h) }
func (h timers) Less(i, j int) bool { return h[i].at.Before(h[j].at) }
func (h timers) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *timers) Push(x any)        { *h = append(*h, x.(timer)) } //nolint:forcetypeassert // only at pushes

func (h *timers) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	(*h)[last], *h = timer{}, (*h)[:last]
	return t
}

func (q *Queue) at(when time.Time, action func()) { heap.Push(&q.timers, timer{when, action}) }

// Advance sets the time for the following calls, and lets what has expired end.
func (q *Queue) Advance(now time.Time) {
	q.now = now
	for len(q.timers) > 0 && !q.timers[0].at.After(now) {
		action := q.timers[0].action
		heap.Pop(&q.timers)
		action()
	}
}

// Deadline is when Advance next has something to do, or zero.
func (q *Queue) Deadline() time.Time {
	if len(q.timers) == 0 {
		return time.Time{}
	}
	return q.timers[0].at
}
