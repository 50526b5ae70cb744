package instances

import (
	"cmp"
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/instance/turns"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Placement implements skerry.v1.InstancePlacementService.
type Placement struct{ Starter *Starter }

// AwaitPilot implements InstancePlacementServiceHandler.
func (p Placement) AwaitPilot(ctx context.Context, req *connect.Request[skerryv1.AwaitPilotRequest]) (*connect.Response[skerryv1.AwaitPilotResponse], error) {
	until, err := waitUntil(req.Msg.WaitMs)
	if err != nil {
		return nil, err
	}
	q, err := p.Starter.Scheduler.newSearch(ctx, &skerryv1.StartInstanceRequest{Runner: req.Msg.GetRunner(), Spec: &skerryv1.InstanceSpec{}}, until)
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.AwaitPilotResponse{}), p.summon(ctx, req.Msg.GetRunner(), q)
}

// summon leaves it to a start to explain why no permanent runner takes it.
func (p Placement) summon(ctx context.Context, pool string, q *search) error {
	if q.named != "" {
		return routing.CheckRunner(p.Starter.Scheduler.Store.Read(), auth.Caller(ctx), q.named, "runner")
	}
	q.noPlace = true
	err := p.Starter.Scheduler.Turns.Do(ctx, named(ctx, "pilot "+pool), q.until, func(turn *turns.Call) error {
		q.turn, q.summons = turn, false
		return p.Starter.Scheduler.run(ctx, q, func(string) error { return nil })
	})
	if q.poolOnly || problem.Of(err).GetReason() == problem.WaitingForPilot {
		return err
	}
	return nil
}

// RestoreInstance implements InstancePlacementServiceHandler.
func (p Placement) RestoreInstance(ctx context.Context, req *connect.Request[skerryv1.RestoreInstanceRequest]) (*connect.Response[skerryv1.RestoreInstanceResponse], error) {
	id := req.Msg.GetInstanceId()
	if err := p.restore(ctx, id, false); err != nil {
		return nil, err
	}
	at, err := p.Starter.Router.Route(ctx, "instanceId", id)
	if err != nil {
		return nil, err
	}
	i, err := recordAt(ctx, at, id)
	if view := p.Starter.Store.Read(); i.GetState() == skerryv1.InstanceStopped && view.Pilot(at.Link.Name).GetReason() != "" {
		err = awaitHandover(view, at, refuseStart(view, at.Link))
	}
	return connect.NewResponse(&skerryv1.RestoreInstanceResponse{}), err
}

// restoreWait is how long a call waits for a pilot for a stored instance.
const restoreWait = time.Second

// restore places an instance that is on a storage runner like a new one. It must precede Route, because
// a move waits for the calls that have passed there. Route also reports a wrong id. resumes says that
// the instance starts next, so its client cannot fill its copies first.
func (p Placement) restore(ctx context.Context, id string, resumes bool) error {
	s, view, caller := p.Starter, p.Starter.Store.Read(), auth.Caller(ctx)
	storage := view.InstanceRunner(id)
	if !storage.GetStorageOnly() || !caller.Allows(storage.GetName()) {
		return nil
	}
	from, err := s.Router.Reach(caller.Subject, storage.GetName(), "instanceId")
	if err := cmp.Or(routing.NotPurged(view, caller.Subject), err); err != nil {
		return err
	}
	i, err := recordAt(ctx, from, id)
	if connect.CodeOf(err) == connect.CodeNotFound { // another call may have moved it
		return nil
	} else if err != nil {
		return err
	}
	if resumes && slices.ContainsFunc(i.GetSpec().GetMounts(), (*skerryv1.InstanceMount).GetCopy) {
		return problem.New(connect.CodeFailedPrecondition, problem.AllocationEnded, "use docker start, which copies them again",
			"the instance's copies of its client's files have ended with its pilot")
	}
	req := &skerryv1.StartInstanceRequest{Spec: proto.CloneOf(i.GetSpec())}
	if view.Pool(i.GetFromPool()) != nil && view.PoolAdmits(i.GetFromPool(), caller.Subject) && !req.Spec.GetWorkspace() && req.Spec.GetEnvironmentId() == "" {
		req.Runner = i.GetFromPool()
	}
	q, err := s.Scheduler.newSearch(ctx, req, time.Now().Add(restoreWait))
	if err != nil {
		return err
	}
	q.image, q.restored, q.noPlace = "", i, true // it brings its own image
	s.Scheduler.shortenTime(ctx, q.pooled)       // its timeout may be a runner's default
	q.Architecture = cmp.Or(i.GetEmulated(), q.Architecture)
	return s.Scheduler.Turns.Do(ctx, named(ctx, "instance "+id), q.until, func(turn *turns.Call) error {
		attempt := *q
		attempt.turn = turn
		_, err := s.startWithAffinity(ctx, req, &attempt)
		return err
	})
}

// moveTo counts the instance as a start, so that the pilot is not idle meanwhile.
func (p Placement) moveTo(ctx context.Context, i *skerryv1.Instance, to routing.Target) error {
	s := p.Starter
	if !to.Link.HandsOver() {
		return routing.TooOld(to.Link, "instanceId", "instances from a storage runner")
	}
	if err := refuseStart(s.Store.Read(), to.Link); err != nil {
		return err
	}
	end := to.Link.Census.BeginStart(i.GetAgent())
	defer end(true)
	done, err := s.Handover.Volumes.expect(ctx, to.Link, i.GetAgent(), instancerecord.NamedVolumes(i.GetSpec())...)
	if err != nil {
		return err
	}
	err = s.Handover.Mover.move(ctx, i, to.Link.Name, func(req *skerryv1.ImportInstanceRequest) error {
		req.Handover = true
		return nil
	})
	done(err)
	return err
}
