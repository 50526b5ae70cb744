package instances

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/instance/turns"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/telemetry/waitreason"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// doubtLife is how long the leader remembers where a start with an unknown outcome went.
	doubtLife = 10 * time.Minute
	// downDoubt is how long a runner that is down blocks the keys that it may know.
	downDoubt = time.Hour
	maxKey    = 128
)

type quotas interface {
	// AdmitInstance returns an error if the caller is at a limit of instances. If it has a
	// limit, release is not nil, and its other starts wait for it.
	AdmitInstance(ctx context.Context, members func() (group string, live int)) (release func(), err error)
	// AdmitDevices returns an error if the caller has used up its device hours.
	AdmitDevices(ctx context.Context) error
}

// Starter starts instances. It writes to the replicated state only for a pilot's named volumes.
type Starter struct {
	Store     statestore.Store
	Router    routing.InstanceRouter
	Launcher  *routing.Launcher
	Scheduler *Scheduler
	Handover  Handover
	Lister    Lister
	Quotas    quotas
	DownTimes *links.DownTimes
	// Replaced takes a failed start out of the history.
	Replaced func(*skerryv1.Instance)

	keys task.KeyLock
	// doubts has the runner of each key whose start may still be on its way.
	doubts          cache[string]
	newKeys         newKeys
	keyAges         keyAges
	groups, volumes anchors
	pulls           pulls
}

// waitUntil returns the end of a call's wait.
func waitUntil(waitMS *uint32) (time.Time, error) {
	wait := *cmp.Or(waitMS, proto.Uint32(input.MaxWaitMS))
	if wait > input.MaxWaitMS {
		return time.Time{}, problem.Limit("waitMs", "30000 milliseconds", "").Suggest("wait again with %s", action.WaitForInstance)
	}
	return time.Now().Add(time.Duration(wait) * time.Millisecond), nil
}

func millisecondsUntil(t time.Time) *uint32 {
	return proto.Uint32(uint32(max(time.Until(t).Milliseconds(), 0)))
}

// Start starts an instance, or returns the one that the request's key has started. It may change req.
func (s *Starter) Start(ctx context.Context, req *skerryv1.StartInstanceRequest) (*skerryv1.Instance, error) {
	return s.startQueued(ctx, req, time.Time{})
}

// startQueued is Start, but waits for capacity until queueUntil if that is later than the end of the request's wait.
func (s *Starter) startQueued(ctx context.Context, req *skerryv1.StartInstanceRequest, queueUntil time.Time) (instance *skerryv1.Instance, _ error) {
	req.Spec = cmp.Or(req.Spec, &skerryv1.InstanceSpec{})
	until, err := waitUntil(req.WaitMs)
	if err = cmp.Or(err, instancerecord.CheckMountCount(req.Spec), routing.NotPurged(s.Store.Read(), auth.Caller(ctx).Subject)); err != nil {
		return nil, err
	}
	completeRequest(ctx, req)
	q, err := s.Scheduler.newSearch(ctx, req, until)
	if err != nil {
		return nil, err
	}
	var known *skerryv1.Instance
	if key := req.GetIdempotencyKey(); key != "" {
		unlock, err := s.keys.Lock(ctx, auth.Caller(ctx).Subject+" "+key)
		if err != nil {
			return nil, err
		}
		defer unlock()
		ownKey := agentKey{auth.Caller(ctx).Subject, key}
		if req.GetFirstUse() {
			s.newKeys.begin(ownKey, s.Scheduler.Turns.LeadershipLost())
		}
		defer func() { s.newKeys.end(ownKey, instance != nil) }()
		if known, err = s.repeat(ctx, req, q); err != nil || known != nil && !ending.Replaceable(known) {
			return known, s.Scheduler.Turns.Failed(ctx, startOf(ctx, req), err)
		}
	}
	if why := routing.WhyOnlyKnown(ctx); why != "" {
		return nil, problem.Draining(req.GetRunner(), why)
	}
	if err := s.admitDevices(ctx, req.GetSpec()); err != nil {
		return nil, err
	}
	if queueUntil.Before(until) {
		queueUntil = until
	}
	patient := repeats(ctx, req)
	attempt := func(turn *turns.Call) (err error) {
		q.turn, patient = turn, patient || q.turn == nil && turn.HasWaited()
		instance, err = s.startReplacing(ctx, req, q, known)
		known = nil
		return err
	}
	q.leased = chipsToBegin(req)
	err = s.Scheduler.Turns.Do(ctx, startOf(ctx, req), queueUntil, attempt)
	if waitreason.Of(err) == waitreason.Devices && !patient && ctx.Err() == nil {
		q.leased = 0 // it waits on a runner instead
		err = s.Scheduler.Turns.Do(ctx, startOf(ctx, req), time.Now(), attempt)
	}
	return instance, err
}

// admitDevices applies the rules for a command with devices to a main process that has some.
func (s *Starter) admitDevices(ctx context.Context, spec *skerryv1.InstanceSpec) error {
	switch {
	case spec.GetLeaseNpu() > 0 && !auth.Caller(ctx).May(skerryv1.PermissionNPU):
		return auth.NoPermission(skerryv1.PermissionNPU)
	case spec.GetNpu() == 0 && spec.GetMain().GetNpu() == 0:
		return nil
	case !auth.Caller(ctx).May(skerryv1.PermissionNPU):
		return auth.NoPermission(skerryv1.PermissionNPU)
	}
	return s.Quotas.AdmitDevices(ctx)
}

func (s *Starter) startWithAffinity(ctx context.Context, req *skerryv1.StartInstanceRequest, q *search) (_ *skerryv1.Instance, err error) {
	if q.affinity, err = s.affinityOf(ctx, req.GetSpec()); err != nil {
		return nil, err
	}
	defer q.affinity.release()
	q.begun = q.begun || q.affinity.begun
	view, caller := s.Store.Read(), auth.Caller(ctx)
	if err := q.affinity.check(view, caller, req.GetRunner()); err != nil {
		return nil, err
	}
	if runner := q.affinity.runner; runner != "" && req.GetSpec().GetWorkspace() && view.Pilot(runner) == nil && len(view.WorkspacesOfAgent(caller.Subject)) == 0 {
		req.Runner = runner // the agent's first workspace can be anywhere
	}
	return s.startNew(ctx, req, q)
}

func (s *Starter) startNew(ctx context.Context, req *skerryv1.StartInstanceRequest, q *search) (instance *skerryv1.Instance, err error) {
	agent, view := auth.Caller(ctx).Subject, s.Store.Read()
	var mounted routing.Target
	switch doubted, _ := s.doubts.get(agentKey{agent, req.GetIdempotencyKey()}); {
	case req.GetSpec().GetWorkspace() || req.GetSpec().GetEnvironmentId() != "":
		if q.poolOnly && view.Runner(req.GetRunner()) == nil {
			return nil, problem.Invalid("runner", "omit it, or name a storage runner", "an instance that mounts the workspace or an environment runs where that is, and cannot choose a pool")
		}
		if mounted, err = s.Launcher.MountTarget(ctx, req, q.Request); err != nil {
			return nil, err
		}
		if err := q.affinity.checkMounts(mounted.Link.Name); err != nil {
			return nil, err
		}
		q.named, q.mounts, q.pooled, q.poolOnly = mounted.Link.Name, true, nil, false
	case q.affinity.runner != "":
		q.named, q.pooled, q.poolOnly = q.affinity.runner, nil, false
	case view.Runner(doubted) != nil:
		q.named, q.pooled, q.poolOnly = doubted, nil, false
	case q.named != "":
		if err := routing.CheckRunner(view, auth.Caller(ctx), q.named, "runner"); err != nil {
			return nil, err
		}
	}
	err = s.Scheduler.run(ctx, q, func(runner string) error {
		to, err := s.Router.Reach(agent, runner, "runner")
		if err != nil {
			return err
		}
		if q.mounts {
			to = mounted
		}
		instance, err = s.startOn(ctx, to, req, q)
		return err
	})
	return instance, q.affinity.explain(err)
}

// startOn starts an instance on one runner.
func (s *Starter) startOn(ctx context.Context, to routing.Target, req *skerryv1.StartInstanceRequest, q *search) (instance *skerryv1.Instance, err error) {
	if err := routing.CheckProject(s.Store.Read(), auth.Caller(ctx).Subject, to.Link.Name); err != nil {
		return nil, err
	}
	if q.restored != nil {
		if err := s.bringVolumes(ctx, to, q); err != nil {
			return nil, err
		}
		return q.restored, Placement{s}.moveTo(ctx, q.restored, to)
	}
	chipsUsed, err := s.Scheduler.takeChips(q, to.Link)
	if err != nil {
		return nil, cmp.Or(s.checkWaiting(ctx, to, req, q), err)
	}
	defer func() { chipsUsed(err == nil) }()
	if err := q.turn.Ask(to.Link.Name, q.size(), turns.WorkPatience); err != nil {
		return nil, cmp.Or(s.checkWaiting(ctx, to, req, q), err)
	}
	if err := s.bringVolumes(ctx, to, q); err != nil {
		return nil, err
	}
	awaitOlder, leave := s.pulls.enter(pullKey{auth.Caller(ctx).Subject, to.Link.Name, q.image}, q.turn.Since())
	defer leave()
	gathered, err := s.ensureImage(ctx, to, req.GetSpec(), q)
	if err != nil {
		return nil, err
	}
	if gathered {
		awaitOlder(ctx)
	}
	err = s.admit(ctx, to, req.GetSpec(), refuseStart, func(limited bool) error {
		if err := q.turn.Ask(to.Link.Name, q.size(), turns.CallPatience); err != nil {
			return err
		}
		if req.WaitMs = millisecondsUntil(q.until); limited || q.affinity.founds || gathered || q.turn.Offer() != "" {
			req.WaitMs = proto.Uint32(0) // other starts wait for this call
		}
		if !gathered {
			leave()
		}
		to.Waited = q.turn.Waits()
		instance, err = s.send(ctx, to, req)
		return err
	})
	if err != nil {
		return nil, err
	}
	q.turn.Started(to.Link.Name)
	leave()
	q.affinity.release()
	if instance.GetState() != skerryv1.InstanceStarting {
		return instance, nil
	}
	return await(ctx, to, instance, q.until), nil
}

func (s *Starter) bringVolumes(ctx context.Context, to routing.Target, q *search) error {
	for _, v := range q.affinity.stored {
		if err := v.bring(ctx, s, to); err != nil {
			return err
		}
	}
	return nil
}

// ensureImage reports whether that took so long that other starts may have gathered.
func (s *Starter) ensureImage(ctx context.Context, to routing.Target, spec *skerryv1.InstanceSpec, q *search) (slow bool, _ error) {
	to.Link.Census.AwaitingImage.Add(1)
	defer to.Link.Census.AwaitingImage.Add(-1)
	began := time.Now()
	err := s.Scheduler.Images.ensureVariant(ctx, to, q.image, q.Architecture)
	if err == nil {
		err = s.Scheduler.Images.ensureMounted(ctx, to, spec)
	}
	q.turn.NotePull(time.Since(began))
	if e, ok := errors.AsType[*problem.Error](err); ok && e.Field == "options.image" {
		e.Field = "spec.image"
	}
	return time.Since(began) > slowPull, err
}

// admit calls start if the runner and the caller's quotas allow one more live instance.
func (s *Starter) admit(ctx context.Context, to routing.Target, spec *skerryv1.InstanceSpec, refuse func(state.Reader, *links.Link) error, start func(limited bool) error) error {
	to.Link.Starting.Add(1) // first, so that a drain either waits for the call or refuses it
	defer to.Link.Starting.Add(-1)
	if err := refuse(s.Store.Read(), to.Link); err != nil {
		return err
	}
	release, err := s.Quotas.AdmitInstance(ctx, func() (string, int) { return liveMembers(ctx, to, spec) })
	if err != nil {
		return err
	}
	if release != nil {
		defer release()
	}
	end := to.Link.Census.BeginStart(auth.Caller(ctx).Subject)
	err = start(release != nil)
	end(connect.IsWireError(err) || turns.IsBehind(err))
	return err
}

func (s *Starter) send(ctx context.Context, to routing.Target, req *skerryv1.StartInstanceRequest) (*skerryv1.Instance, error) {
	if req.GetWaitHealthy() {
		req.WaitMs = proto.Uint32(0) // see startAndAwaitHealth
	}
	key := req.GetIdempotencyKey()
	if err := s.awaitRecordedUp(ctx, to.Link); err != nil {
		return nil, err
	}
	if err := s.Handover.Volumes.admit(ctx, to.Link.Name, instancerecord.NamedVolumes(req.GetSpec())); err != nil {
		return nil, err
	}
	done, err := s.Handover.Volumes.expect(ctx, to.Link, auth.Caller(ctx).Subject, instancerecord.NamedVolumes(req.GetSpec())...)
	if err != nil {
		return nil, err
	}
	res, err := routing.Forward(ctx, to, req, to.Link.Instances.StartInstance, routing.ByKey(key))
	done(err)
	if !declined(err) {
		s.newKeys.sent(agentKey{auth.Caller(ctx).Subject, key}, to.Link.Name)
	}
	s.noteMember(agentKey{auth.Caller(ctx).Subject, req.GetSpec().GetGroup()}, to.Link, err)
	for _, name := range instancerecord.NamedVolumes(req.GetSpec()) {
		s.volumes.note(agentKey{auth.Caller(ctx).Subject, name}, to.Link.Name, err)
	}
	if err == nil {
		return res.Msg.GetInstance(), nil
	}
	if key != "" && len(key) <= maxKey && inDoubt(err) {
		s.doubts.put(agentKey{auth.Caller(ctx).Subject, key}, to.Link.Name, doubtLife)
	}
	return nil, err
}

// await waits while an instance is starting. It never fails, because the caller needs the id.
func await(ctx context.Context, to routing.Target, instance *skerryv1.Instance, until time.Time) *skerryv1.Instance {
	if req := (&skerryv1.GetInstanceRequest{InstanceId: instance.GetId(), WaitMs: millisecondsUntil(until)}); req.GetWaitMs() > 0 {
		if res, err := routing.Forward(ctx, to, req, to.Link.Instances.GetInstance, routing.Reads); err == nil {
			return res.Msg.GetInstance()
		}
	}
	return instance
}

// repeat returns the instance that the request's key has started, or nil. Its runner
// checks that the request is the same.
func (s *Starter) repeat(ctx context.Context, req *skerryv1.StartInstanceRequest, q *search) (*skerryv1.Instance, error) {
	if req.GetFirstUse() {
		return nil, nil
	}
	known, err := s.find(ctx, req.GetIdempotencyKey(), q.named)
	if known == nil || known.GetFromPool() != "" {
		return known, err
	}
	ctx = routing.OnlyKnown(ctx, "repeating a start")
	to, err := s.Router.Route(ctx, "idempotencyKey", known.GetId())
	if err != nil {
		return nil, err
	}
	if spec := req.GetSpec(); spec.GetWorkspace() || spec.GetEnvironmentId() != "" {
		mounted, err := s.Launcher.MountTarget(ctx, req, q.Request)
		if err != nil || mounted.Link != to.Link {
			return known, nil //nolint:nilerr // what it mounted has moved or is gone
		}
		to = mounted
	}
	instance, err := s.send(ctx, to, req)
	if problem.Of(err).GetReason() == problem.RunnerDraining { // it was deleted meanwhile
		return nil, nil
	}
	return instance, err
}

// find looks a key up on the runners. It fails if one that may know it is unreachable.
// named is the runner that an earlier call with the key would have used, or "".
func (s *Starter) find(ctx context.Context, key, named string) (*skerryv1.Instance, error) {
	res, err := s.Lister.List(ctx, &skerryv1.ListInstancesRequest{IdempotencyKey: key})
	if err != nil {
		return nil, err
	}
	if n := len(res.GetInstances()); n > 0 {
		return res.GetInstances()[n-1], nil
	}
	view := s.Store.Read()
	doubtful := slices.DeleteFunc(res.GetUnreachableRunners(), func(name string) bool {
		if s.newKeys.excludes(view, agentKey{auth.Caller(ctx).Subject, key}, name) || s.downSinceFirstSent(ctx, view, name) {
			return true
		}
		r := view.Runner(name)
		return named != "" && name != named || r.GetVersion() == "" || view.Pilot(name).GetGone() ||
			r.GetState() != skerryv1.RunnerUp && s.Store.Now().Sub(r.GetChanged().AsTime()) > downDoubt
	})
	if len(doubtful) == 0 {
		return nil, nil
	}
	return nil, problem.New(connect.CodeUnavailable, problem.OutcomeUnknown,
		"retry after the runner reconnects or an admin removes it; if the key is new, set firstUse or omit idempotencyKey",
		"runner %q is unreachable and may already have an instance with this idempotency key", doubtful[0]).Retry()
}
