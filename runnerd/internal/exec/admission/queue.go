package admission

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/internal/api/resources"
)

// patience is how many competitors may overtake the oldest waiting request.
const patience = 8

// Amount is a quantity of resources. Memory is in bytes.
type Amount struct{ MilliCPUs, Memory int64 }

func (a Amount) plus(b Amount) Amount { return Amount{a.MilliCPUs + b.MilliCPUs, a.Memory + b.Memory} }
func (a Amount) minus(b Amount) Amount {
	return Amount{max(a.MilliCPUs-b.MilliCPUs, 0), max(a.Memory-b.Memory, 0)}
}
func (a Amount) within(b Amount) bool { return a.minus(b) == Amount{} }

func (a Amount) common(b Amount) Amount {
	return Amount{min(a.MilliCPUs, b.MilliCPUs), min(a.Memory, b.Memory)}
}

// Request asks for one slot and an amount.
type Request struct {
	ID, Family string
	Amount
}

type entry struct {
	Request
	family    *family
	running   bool
	overtaken int
}

type family struct {
	requests, running int
	used              Amount
	lastStart         uint64
}

// Queue allocates slots, CPUs and memory. Call Schedule after each change.
type Queue struct {
	// Strict forbids starting executions beyond the slots.
	Strict bool

	slots, running int
	capacity, used Amount
	entries        map[string]*entry
	waiting        []*entry // oldest first
	families       map[string]*family
	busyFamilies   int
	starts         uint64
}

// New returns an empty queue. A resource with a capacity of zero is not counted.
func New(slots int, capacity Amount) *Queue {
	return &Queue{slots: slots, capacity: capacity, entries: map[string]*entry{}, families: map[string]*family{}}
}

// Add queues a request.
func (q *Queue) Add(r Request) { q.waiting = append(q.waiting, q.enter(r)) }

// Occupy counts a request that is already running, even if it does not fit.
func (q *Queue) Occupy(r Request) { q.start(q.enter(r)) }

func (q *Queue) enter(r Request) *entry {
	if q.families[r.Family] == nil {
		q.families[r.Family] = &family{}
	}
	r.Amount = r.common(q.capacity) // a restart may have lowered the capacity
	e := &entry{Request: r, family: q.families[r.Family]}
	e.family.requests++
	q.entries[r.ID] = e
	return e
}

func (q *Queue) start(e *entry) {
	f := e.family
	if f.running++; f.running == 1 {
		q.busyFamilies++
	}
	q.running++
	q.starts++
	e.running, f.lastStart = true, q.starts
	q.used, f.used = q.used.plus(e.Amount), f.used.plus(e.Amount)
}

// Remove ends or withdraws a request. It ignores an unknown id.
func (q *Queue) Remove(id string) {
	e := q.entries[id]
	if e == nil {
		return
	}
	delete(q.entries, id)
	f := e.family
	if f.requests--; f.requests == 0 {
		delete(q.families, e.Family)
	}
	if !e.running {
		q.dequeue(e)
		return
	}
	if f.running--; f.running == 0 {
		q.busyFamilies--
	}
	q.running--
	q.used, f.used = q.used.minus(e.Amount), f.used.minus(e.Amount)
}

func (q *Queue) dequeue(e *entry) {
	q.waiting = slices.DeleteFunc(q.waiting, func(w *entry) bool { return w == e })
}

// Schedule starts every request that may start, and returns their ids.
func (q *Queue) Schedule() (started []string) {
	for e := q.next(); e != nil; e = q.next() {
		// e competes for the same resource, or the oldest lacks only a slot.
		if oldest := q.waiting[0]; e.common(oldest.Amount) != (Amount{}) || oldest.within(q.free()) {
			oldest.overtaken++
		}
		q.dequeue(e)
		q.start(e)
		started = append(started, e.ID)
	}
	return started
}

// next prefers an overdue request, then the family that holds least, then the one
// that was served longest ago.
func (q *Queue) next() (best *entry) {
	for _, e := range q.waiting {
		switch {
		case !q.hasSlot(e.family) || !e.within(q.available(e)):
		case e.overtaken >= patience:
			return e
		case best == nil || cmp.Or(cmp.Compare(q.share(e.family), q.share(best.family)), cmp.Compare(e.family.lastStart, best.family.lastStart)) < 0:
			best = e
		}
	}
	return best
}

// share is the largest fraction of any resource that a family holds.
func (q *Queue) share(f *family) float64 {
	part := func(n, of int64) float64 { return float64(n) / float64(max(of, 1)) }
	return max(part(int64(f.running), int64(q.slots)), part(f.used.MilliCPUs, q.capacity.MilliCPUs), part(f.used.Memory, q.capacity.Memory))
}

// hasSlot lends extra slots to a family below its equal share. Executions are never
// preempted, so it could otherwise wait for days behind a family that took them all.
func (q *Queue) hasSlot(f *family) bool {
	switch {
	case q.running < q.slots:
		return true
	case q.Strict:
		return false
	case f.running == 0:
		return q.busyFamilies < q.slots
	}
	return f.running < q.slots/len(q.families) && q.running < q.slots+q.slots/2
}

func (q *Queue) free() Amount { return q.capacity.minus(q.used) }

// available is what is free and not held back for an overdue request.
func (q *Queue) available(e *entry) Amount {
	if oldest := q.waiting[0]; oldest != e && oldest.overtaken >= patience {
		return q.free().minus(oldest.Amount)
	}
	return q.free()
}

// Unclaimed returns what no running or waiting request has asked for.
func (q *Queue) Unclaimed() Amount {
	left := q.free()
	for _, e := range q.waiting {
		left = left.minus(e.Amount)
	}
	return left
}

// Waits reports whether a request waits, and if so whether it lacks a slot.
func (q *Queue) Waits(id string) (waits, forSlot bool) {
	e := q.entries[id]
	if e == nil || e.running {
		return false, false
	}
	return true, !q.hasSlot(e.family)
}

// Position returns a request's place from 1 among those that wait, by age. It is 0 unless the request waits.
func (q *Queue) Position(id string) int {
	return slices.Index(q.waiting, q.entries[id]) + 1
}

// WaitingFor describes what a request lacks. It returns "" unless the request waits.
func (q *Queue) WaitingFor(id string) string {
	e := q.entries[id]
	if e == nil || e.running {
		return ""
	}
	var lacks []string
	if !q.hasSlot(e.family) {
		lacks = append(lacks, fmt.Sprintf("a free slot (all %d are in use, %d by this agent's family)", q.slots, e.family.running))
	}
	have := q.available(e)
	if e.MilliCPUs > have.MilliCPUs {
		lacks = append(lacks, fmt.Sprintf("%v cpus (%v of %v available)", float64(e.MilliCPUs)/1000, float64(have.MilliCPUs)/1000, float64(q.capacity.MilliCPUs)/1000))
	}
	if e.Memory > have.Memory {
		lacks = append(lacks, fmt.Sprintf("%s of memory (%s of %s available)", resources.Size(e.Memory), resources.Size(have.Memory), resources.Size(q.capacity.Memory)))
	}
	if !e.within(have) && e.within(q.free()) {
		older := "an older request that goes first"
		if oldest := q.waiting[0]; oldest.family == e.family { // other families' ids stay private
			older += " unless you cancel it: " + oldest.ID
		}
		lacks = append(lacks, older)
	}
	return strings.Join(lacks, " and ")
}
