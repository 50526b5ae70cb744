package instances

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/instance/turns"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/api/resources"
	"skerry.internal/internal/format/units"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// size is what a runner's admission of the start depends on.
func (q *search) size() turns.Size {
	return turns.Size{Memory: q.Needs.Memory, Chips: q.chips, Group: q.group, Begun: q.begun}
}

// wants describes a start for people.
func (q *search) wants() string {
	if q.noPlace {
		return "a runner"
	}
	parts := []string{"1 place"}
	if q.Needs.CPUs > 0 {
		parts = append(parts, fmt.Sprintf("%g CPUs", q.Needs.CPUs))
	}
	if q.Needs.Memory > 0 {
		parts = append(parts, units.FormatSize(uint64(q.Needs.Memory))+" of memory")
	}
	if chips := max(q.chips, q.leased); chips > 0 {
		parts = append(parts, fmt.Sprintf("%d chips", chips))
	}
	return strings.NewReplacer(", 1 CPUs", ", 1 CPU", ", 1 chips", ", 1 chip").Replace(strings.Join(parts, ", "))
}

// needOf describes what a search waits for. It leaves the image out, so that the starts of many images share it.
func (s *Scheduler) needOf(ctx context.Context, q *search) *turns.Need {
	caller := auth.Caller(ctx)
	ctx = auth.WithIdentity(context.Background(), caller) // the need outlives the call, and must not keep its request
	rest := &search{need: need{Work: q.Work, chips: q.chips}, named: q.named, mounts: q.mounts, pooled: q.pooled, poolOnly: q.poolOnly}
	barred := slices.Compact(slices.Sorted(slices.Values(q.barred)))
	n := &turns.Need{Scope: caller.Runners, Wants: q.wants(), NoPlace: q.noPlace,
		Key: fmt.Sprintf("%q %v %q %v %v %q", caller.TokenID, q.Work, q.named, []bool{q.mounts, q.poolOnly, q.summons, q.noPlace}, q.chips, barred)}
	if q.pooled != nil {
		n.Key += fmt.Sprintf(" %q %d", q.pooled.GetSelector(), q.pooled.GetTimeoutS())
	}
	n.Runners = func(among []string) (able []string) {
		if among == nil {
			among = s.everyRunner(rest)
		}
		for _, h := range s.candidates(ctx, rest, among) {
			if (rest.named == "" || h.Name == rest.named) && !slices.Contains(barred, h.kind()) &&
				fit.Instance.Fits(&h.Host, &rest.Work) && fit.InstanceStart.Fits(&h.Host, &rest.Work) {
				able = append(able, h.Name)
			}
		}
		return able
	}
	if q.lacksChips {
		s.awaitChips(q, n)
	}
	if q.summons {
		n.Pilot = q.pooled
		n.PilotWait = func() error { return cmp.Or(s.Pools.Check(ctx, rest.pooled), s.Pools.InstanceWait(ctx, rest.pooled)) }
	}
	return n
}

// noteResults tells the queue what each runner has said.
func noteResults(q *search, try func(runner string) error) func(runner string) error {
	var behind error
	return func(runner string) error {
		if behind != nil && !q.lacksChips && !q.turn.May(runner, q.size()) { // as most of a full cluster's runners are
			return behind
		}
		err := nameRunner(try(runner), runner)
		switch {
		case q.noPlace:
		case turns.IsBehind(err):
			behind = err
		case turns.IsFull(err) && connect.IsWireError(err):
			q.turn.Refused(runner, err)
		case declined(err), turns.IsFull(err): // a quota refuses it, so the group that may exceed that must pass
			q.turn.Declined(runner)
		}
		return err
	}
}

// checkWaiting returns the error that a start would get from its quota or from a runner, so that it does not wait for that.
// If that is a lack of capacity, it becomes the reason for the wait.
func (s *Starter) checkWaiting(ctx context.Context, to routing.Target, req *skerryv1.StartInstanceRequest, q *search) error {
	turn := q.turn
	if turn.Checked() {
		return nil
	}
	release, err := s.Quotas.AdmitInstance(ctx, func() (string, int) { return liveMembers(ctx, to, req.GetSpec()) })
	if err != nil {
		return err
	}
	if release != nil {
		release()
	}
	if to.Link.ReportsFreed() {
		to.Waited = instancerecord.Waits{OnlyCheck: true}
		_, err = routing.Forward(ctx, to, req, to.Link.Instances.StartInstance, routing.Reads)
	}
	mayBeCopied := problem.Of(err).GetField() == "spec.image" && s.Scheduler.Images.mayObtain(ctx, to, q.image, q.Architecture)
	if connect.IsWireError(err) && !turns.IsFull(err) && !mayBeCopied {
		return err
	}
	turn.SetChecked()
	if problem.Of(err).GetWait().GetLacks() != "" {
		return turns.Behind(err)
	}
	return nil
}

// sizeOfResume counts a resume for file calls as begun work, because it usually ends a container's run.
func sizeOfResume(ctx context.Context, to routing.Target, spec *skerryv1.InstanceSpec, filesOnly bool) turns.Size {
	if filesOnly {
		return turns.Size{Begun: true}
	}
	r, _ := resources.Parse("spec.", spec) // its runner has accepted it
	group, live := liveMembers(ctx, to, spec)
	return turns.Size{Memory: r.Memory, Chips: spec.GetNpu(), Group: group, Begun: live > 0}
}

// noteResume tells the queue the result of a resume, which only the instance's runner can serve.
func (s *Scheduler) noteResume(ctx context.Context, turn *turns.Call, runner string, size turns.Size, err error) {
	if err == nil {
		turn.Started(runner)
	}
	if !turns.IsFull(err) {
		return
	}
	if connect.IsWireError(err) {
		turn.Refused(runner, err)
	}
	q := &search{need: need{Work: fit.Work{Request: fit.Request{Needs: fit.Needs{Memory: size.Memory}}}, chips: size.Chips}}
	n := &turns.Need{Key: fmt.Sprintf("resume %q %q %v", auth.Caller(ctx).TokenID, runner, size), Scope: auth.Caller(ctx).Runners, Wants: q.wants()}
	n.Runners = func([]string) []string {
		if l := s.Links.Get(runner); l == nil || refuseStart(s.Store.Read(), l) != nil && !size.Begun {
			return nil
		}
		return []string{runner}
	}
	turn.Wait(n, size, err)
}

// ListWaitingStarts implements InstancePlacementServiceHandler.
func (p Placement) ListWaitingStarts(ctx context.Context, req *connect.Request[skerryv1.ListWaitingStartsRequest]) (*connect.Response[skerryv1.ListWaitingStartsResponse], error) {
	caller, s := auth.Caller(ctx), p.Starter.Scheduler
	if req.Msg.GetEverybody() && caller.Role != skerryv1.RoleAdmin {
		return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "omit everybody, or use an admin token", "only an admin can list the starts of all agents")
	}
	visible := func(agent string, scope []string) bool {
		// A reason can name any runner in the scope of the start's token.
		return req.Msg.GetEverybody() || agent == caller.Subject && (len(caller.Runners) == 0 || slices.Equal(scope, caller.Runners))
	}
	starts := append(s.Turns.List(visible), s.Pools.WaitingCalls(visible)...)
	slices.SortFunc(starts, func(a, b *skerryv1.WaitingStart) int { return a.GetSince().AsTime().Compare(b.GetSince().AsTime()) })
	return connect.NewResponse(&skerryv1.ListWaitingStartsResponse{Starts: starts}), nil
}
