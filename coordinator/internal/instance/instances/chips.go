package instances

import (
	"context"
	"fmt"
	"slices"

	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/instance/turns"
	"skerry.internal/internal/api/origin"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// chipsToBegin returns how many chips the runner leases as soon as it has accepted a start.
func chipsToBegin(req *skerryv1.StartInstanceRequest) uint32 {
	switch spec := req.GetSpec(); {
	case req.GetFilesOnly():
		return 0
	case req.GetHoldMain():
		return spec.GetNpu()
	default:
		return max(spec.GetNpu(), spec.GetMain().GetNpu())
	}
}

// takeChips returns an error if the start must wait in the leader's queue for a runner's chips.
// Otherwise the caller passes done whether the runner has taken the start.
func (s *Scheduler) takeChips(q *search, l *links.Link) (done func(started bool), _ error) {
	if q.leased == 0 || !s.Orders(l.Name) {
		return func(bool) {}, nil
	}
	var free uint32
	for _, group := range l.Inventory().Scheduling.GetChips() {
		free += group.GetFree()
	}
	if done := q.turn.TakeChips(l.Name, q.leased, free); done != nil {
		return func(started bool) {
			q.lacksChips = q.lacksChips || !started
			done(started)
		}, nil
	}
	q.lacksChips = true
	return nil, turns.LacksChips("devices on " + l.Name)
}

// awaitChips turns the need of a search into one that the scheduler serves.
func (s *Scheduler) awaitChips(q *search, n *turns.Need) {
	able := n.Runners
	n.Key += fmt.Sprint(" chips ", q.leased)
	n.Runners = func([]string) []string { return nil }
	n.Chips = &turns.ChipNeed{Count: q.leased, Runners: func() []string {
		return slices.DeleteFunc(able(nil), func(name string) bool { return !s.Orders(name) })
	}}
}

// repeats reports whether a start's client repeats it while it waits for chips. Others expect an instance
// that waits on a runner, as programs do that were written before the leader ordered chips.
func repeats(ctx context.Context, req *skerryv1.StartInstanceRequest) bool {
	switch origin.Of(ctx).Via {
	case origin.Docker, origin.E2B:
		return true
	case origin.CLI:
		return req.WaitMs == nil || req.GetWaitMs() > 0
	}
	return false
}
