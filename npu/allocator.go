package npu

import (
	"fmt"
	"slices"
	"time"
)

// Queue decides who gets which devices, and when. It is deterministic: the same
// calls give the same grants. It keeps nothing durable, takes the time from its
// caller, and is not for use by several at once.
//
// The order is fair between agents (see Policy); an agent's own requests go by
// priority and age. A request that does not fit is passed by others that do, until
// it has waited for Policy.ReserveAfter: then free devices are kept for it, but for
// requests that end before it could start anyhow.
type Queue struct {
	policy   Policy
	slots    []*Slot // in the order of Compare
	accounts map[string]*account
	active   []*account // those with something waiting
	shapes   map[shape]*shapeState
	requests map[string]Request // that wait
	grants   map[string]Grant
	reserved string // the request that devices are kept for
}

// NewQueue makes an empty one.
func NewQueue(p Policy) *Queue {
	return &Queue{policy: p.withDefaults(), accounts: map[string]*account{}, shapes: map[shape]*shapeState{}, requests: map[string]Request{}, grants: map[string]Grant{}}
}

// SetPolicy changes the policy; what is granted stays.
func (q *Queue) SetPolicy(p Policy) {
	q.policy = p.withDefaults()
	for _, a := range q.accounts {
		a.weight = q.policy.weight(a.agent)
	}
}

// Offer adds a device or changes what is known of it, and its state. The state of
// a device that a grant holds stays StateHeld.
func (q *Queue) Offer(d Device, state State) {
	s := q.slot(d.ID)
	if s == nil {
		s = &Slot{}
	}
	if Compare(s.Device, d) != 0 { // it is new, or its logic id changed with another chip's absence
		q.drop(d.ID)
		i, _ := slices.BinarySearchFunc(q.slots, d, func(s *Slot, d Device) int { return Compare(s.Device, d) })
		q.slots = slices.Insert(q.slots, i, s)
	}
	s.Device = d
	if s.State != StateHeld {
		s.State = state
	}
}

func (q *Queue) slot(id DeviceID) *Slot {
	for _, s := range q.slots {
		if s.Device.ID == id {
			return s
		}
	}
	return nil
}

func (q *Queue) drop(id DeviceID) {
	q.slots = slices.DeleteFunc(q.slots, func(s *Slot) bool { return s.Device.ID == id })
}

// Slots are copies of all devices' slots, in order.
func (q *Queue) Slots() []Slot {
	out := make([]Slot, len(q.slots))
	for i, s := range q.slots {
		out[i] = *s
	}
	return out
}

func (q *Queue) account(agent string, now time.Time) *account {
	a := q.accounts[agent]
	if a == nil {
		a = &account{agent: agent, weight: q.policy.weight(agent), usedAt: now}
		q.accounts[agent] = a
	}
	return a
}

// Check is the error that Add would give now.
func (q *Queue) Check(r Request) error {
	if err := q.checkAccepted(r); err != nil {
		return err
	}
	if have := q.largest(r.shape(), anySlot); have < r.Count {
		return fmt.Errorf("%w: %d devices, and the host has %d such", ErrImpossible, r.Count, have)
	}
	if !q.possible(r.shape(), anySlot) {
		return fmt.Errorf("%w: the host's topology does not connect %d devices; valid counts are %v", ErrImpossible, r.Count, q.ValidCounts(r))
	}
	if len(q.requests) >= q.policy.MaxQueuedAll {
		return &LimitError{"queued", q.policy.MaxQueuedAll}
	}
	if a := q.accounts[r.payer()]; a != nil && a.queued >= q.policy.MaxQueued {
		return &LimitError{"queued_per_agent", q.policy.MaxQueued}
	}
	return nil
}

// checkAccepted finds what no waiting mends.
func (q *Queue) checkAccepted(r Request) error {
	switch {
	case r.ID == "" || r.Agent == "":
		return fmt.Errorf("%w: id and agent must be set", ErrInvalid)
	case r.Count < 1:
		return fmt.Errorf("%w: count is %d, must be at least 1", ErrInvalid, r.Count)
	case r.Priority < MinPriority || r.Priority > MaxPriority:
		return fmt.Errorf("%w: priority is %d, must be %d..%d", ErrInvalid, r.Priority, MinPriority, MaxPriority)
	case r.MinMemory < 0 || r.Limit < 0:
		return fmt.Errorf("%w: memory and limit must not be negative", ErrInvalid)
	}
	if _, ok := q.requests[r.ID]; ok {
		return fmt.Errorf("%w: %s", ErrTwice, r.ID)
	}
	if _, ok := q.grants[r.ID]; ok {
		return fmt.Errorf("%w: %s", ErrTwice, r.ID)
	}
	if m := q.policy.MaxHeld; m > 0 && r.Count > m {
		return fmt.Errorf("%w: %d devices, and an agent may hold %d", ErrImpossible, r.Count, m)
	}
	return nil
}

// Add queues a request. Its errors are those named beside ErrTwice.
func (q *Queue) Add(r Request, now time.Time) error {
	if err := q.Check(r); err != nil {
		return err
	}
	return q.AddAccepted(r, now)
}

// AddAccepted queues a request that passed Check when it was accepted. It waits also
// where the host shows fewer devices now: after a restart its tools may fail, or its
// driver not be loaded yet.
func (q *Queue) AddAccepted(r Request, now time.Time) error {
	if err := q.checkAccepted(r); err != nil {
		return err
	}
	q.requests[r.ID] = r
	q.enqueue(q.account(r.payer(), now), r)
	return nil
}

// largest is the size of the largest group of devices of a shape, of those that
// count.
func (q *Queue) largest(sh shape, counts func(*Slot) bool) int {
	most := 0
	for _, group := range q.groups(sh, counts) {
		most = max(most, len(group))
	}
	return most
}

// Remove takes a request from the queue; false where it does not wait there.
func (q *Queue) Remove(id string) bool {
	r, ok := q.requests[id]
	if !ok {
		return false
	}
	q.dequeue(r)
	q.forget(r.payer())
	return true
}

func (q *Queue) dequeue(r Request) {
	delete(q.requests, r.ID)
	q.unlist(q.accounts[r.payer()], r)
	if q.reserved == r.ID {
		q.reserved = ""
	}
}

// forget drops accounts of which nothing is left to remember.
func (q *Queue) forget(agent string) {
	if a := q.accounts[agent]; a != nil && a.queued == 0 && a.held == 0 && a.used < 1 {
		delete(q.accounts, agent)
	}
}

// Restore takes over a grant of before a restart. Its devices are held, also those
// that no scan has found yet.
func (q *Queue) Restore(g Grant, now time.Time) {
	slots := make([]*Slot, 0, len(g.Devices))
	for _, d := range g.Devices {
		if q.slot(d.ID) == nil {
			q.Offer(d, StateFree)
		}
		slots = append(slots, q.slot(d.ID))
	}
	q.hold(g, slots, now)
}

// Charge adds to what an agent has used, in device-seconds that ended at a time:
// what the accounting of before a restart says.
func (q *Queue) Charge(agent string, deviceSeconds float64, at, now time.Time) {
	a := q.account(agent, now)
	a.advance(now, q.policy.HalfLife)
	past := account{used: deviceSeconds, usedAt: at}
	a.used += past.usage(now, q.policy.HalfLife)
}

// over says whether the agent would hold more than it may.
func (q *Queue) over(r Request) bool {
	return q.policy.MaxHeld > 0 && q.accounts[r.payer()].held+r.Count > q.policy.MaxHeld
}

func (q *Queue) grant(r Request, slots []*Slot, now time.Time) Grant {
	q.dequeue(r)
	g := Grant{Request: r, At: now}
	for _, s := range slots {
		g.Devices = append(g.Devices, s.Device)
	}
	q.hold(g, slots, now)
	return g
}

func (q *Queue) hold(g Grant, slots []*Slot, now time.Time) {
	for _, s := range slots {
		s.State, s.Holder, s.Until = StateHeld, g.Request.ID, time.Time{}
		if g.Request.Limit > 0 {
			s.Until = g.At.Add(g.Request.Limit)
		}
	}
	a := q.account(g.Request.payer(), now)
	a.advance(now, q.policy.HalfLife)
	a.held += len(slots)
	a.served = now
	q.grants[g.Request.ID] = g
}

// End ends a grant, whose devices are then StateReclaiming. False where there is
// no such grant.
func (q *Queue) End(id string, now time.Time) (Grant, bool) {
	g, ok := q.grants[id]
	if !ok {
		return Grant{}, false
	}
	delete(q.grants, id)
	for _, s := range q.slots {
		if s.State == StateHeld && s.Holder == id {
			s.State, s.Until = StateReclaiming, time.Time{}
		}
	}
	a := q.account(g.Request.payer(), now)
	a.advance(now, q.policy.HalfLife)
	a.held -= len(g.Devices)
	q.forget(g.Request.payer())
	return g, true
}
