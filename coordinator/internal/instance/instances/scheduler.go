package instances

import (
	"cmp"
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/instance/turns"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/api/options"
	"skerry.internal/internal/api/platform"
	"skerry.internal/internal/api/resources"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxAttempts limits the runners that one start tries.
const maxAttempts = 16

type pools interface {
	// Check returns an error if no pool could serve the caller's request.
	Check(ctx context.Context, need *skerryv1.Held) error
	// Pilots has those of some runners that are pilots and could run an instance, even if they are full,
	// with the time that they have left, or 0.
	Pilots(ctx context.Context, need *skerryv1.Held, among []string) map[string]time.Duration
	// InstanceWait says why no pilot has capacity for an instance. It returns nil if one seems to.
	InstanceWait(ctx context.Context, need *skerryv1.Held) error
	// WaitingCalls lists the calls that wait for their workspace to be on a pilot.
	WaitingCalls(visible func(agent string, scope []string) bool) []*skerryv1.WaitingStart
}

// Scheduler finds the runner for a new instance.
type Scheduler struct {
	Store  statestore.Store
	Links  links.Directory
	Placer *routing.Placer
	Router routing.InstanceRouter
	Pools  pools
	Images *Locator
	Turns  *turns.Turns
	// Orders reports whether a runner's chips need the grant of the leader's scheduler.
	Orders func(runner string) bool
}

// search is one start's way through the runners.
type search struct {
	need
	image string
	// named is the only runner to consider, or "". mounts says that it has the workspace or
	// the environment.
	named  string
	mounts bool
	// pooled is the request to pools, or nil. poolOnly excludes permanent runners.
	pooled   *skerryv1.Held
	poolOnly bool
	until    time.Time
	affinity affinity
	turn     *turns.Call
	// group is the one that it is a member of, or the instance that it joins. begun says that others wait for it.
	group string
	begun bool
	// leased is how many chips it needs from the leader's scheduler to begin. lacksChips says that an attempt has not got them.
	leased     uint32
	lacksChips bool
	// noPlace says that it only needs a runner to exist, so it passes the queue.
	noPlace bool
	// An attempt sets these. summons says that a further pilot could help, and barred has the kinds of runners that its image excludes.
	summons bool
	barred  []string
	// restored is the instance that comes from a storage runner, in place of a new one.
	restored *skerryv1.Instance
	// previewed says that the registry was asked for the image's layers, and refused that it has none for the runner.
	previewed, refused bool
}

// newSearch checks the parts of a request that placement reads.
func (s *Scheduler) newSearch(ctx context.Context, req *skerryv1.StartInstanceRequest, until time.Time) (*search, error) {
	caller, view, spec := auth.Caller(ctx), s.Store.Read(), req.GetSpec()
	if err := checkNames(spec); err != nil {
		return nil, err
	}
	conditions := trimSelector(req.GetRunnerSelector())
	selector, err := routing.Conditions(conditions, "runnerSelector")
	if err != nil {
		return nil, err
	}
	r, err := resources.Parse("spec.", spec)
	if err != nil {
		return nil, err
	}
	npu := max(req.GetNpu(), spec.GetNpu(), spec.GetLeaseNpu(), spec.GetMain().GetNpu())
	volumes := slices.Clone(instancerecord.Volumes(spec)) // without the capacity that duplicates have left
	q := &search{image: spec.GetImage(), named: req.GetRunner(), until: until, need: need{Work: fit.Work{
		Request: fit.Request{Scope: caller.Runners, Selector: selector, NPU: npu,
			Needs: fit.Needs{CPUs: r.CPUs, Memory: r.Memory, Shm: r.Shm, Volumes: volumes}},
		Network: spec.GetNetwork(), Granted: caller.GrantsNetwork(spec.GetNetwork())}}}
	q.group, q.begun = cmp.Or(spec.GetGroup(), spec.GetJoin()), req.GetFilesOnly()
	if q.Architecture, err = platform.Parse("spec.platform", spec.GetPlatform()); err != nil {
		return nil, err
	}
	q.Grouped, q.HostPorts = spec.GetGroup() != "", len(spec.GetHostPorts()) > 0
	q.OnHost, q.chips = spec.GetHostNetwork(), spec.GetNpu()
	q.Needs.APILevel, _ = routing.SpecLevel(spec)
	for options.Unsupported(req, q.Needs.APILevel) != nil {
		q.Needs.APILevel++
	}
	pool := view.Runner(q.named) == nil && view.Pool(q.named) != nil
	if q.poolOnly = pool || view.Runner(q.named).GetStorageOnly() && caller.Allows(q.named); q.named != "" && !q.poolOnly {
		return q, nil
	}
	if q.named = ""; q.poolOnly || len(view.Pools()) > 0 {
		q.pooled = &skerryv1.Held{Agent: caller.Subject, TokenId: caller.TokenID, Selector: conditions, Npus: npu, Cpus: r.CPUs,
			Memory: uint64(cmp.Or(r.Memory, r.Shm)), Volumes: volumes, TimeoutS: spec.GetTimeoutS()}
	}
	if pool {
		q.pooled.Selector = append(q.pooled.Selector, skerryv1.LabelPool+"="+req.GetRunner())
	}
	if req.GetRenewsTimeout() {
		s.shortenTime(ctx, q.pooled)
	}
	return q, nil
}

// shortenTime lets an instance start although all pools' jobs are shorter than its timeout.
// It then asks for at most half of what a new pilot has. need may be nil.
func (s *Scheduler) shortenTime(ctx context.Context, need *skerryv1.Held) {
	timeout := need.GetTimeoutS()
	for need.GetTimeoutS() > 0 && problem.Of(s.Pools.Check(ctx, need)).GetReason() == problem.LimitExceeded {
		need.TimeoutS /= 2
	}
	if need.GetTimeoutS() < timeout {
		need.TimeoutS /= 2
	}
}

// run is one attempt: it calls try until a runner takes the instance. If all are full, the start waits in the queue afterwards.
func (s *Scheduler) run(ctx context.Context, q *search, try func(runner string) error) error {
	try = noteResults(q, try)
	q.lacksChips = false
	if next, err := s.runOnOffer(ctx, q, try); !next {
		return err
	}
	err := s.runOnce(ctx, q, try)
	if turns.MustWait(err) {
		q.turn.Wait(s.needOf(ctx, q), q.size(), err)
	}
	return err
}

// runOnOffer tries the runner at which it is the start's turn. With next, all must be considered.
func (s *Scheduler) runOnOffer(ctx context.Context, q *search, try func(runner string) error) (next bool, _ error) {
	runner := q.turn.Offer()
	if runner == "" || q.named != "" || q.noPlace {
		return true, nil
	}
	d, err := s.decide(ctx, q, []string{runner})
	if err == nil && slices.ContainsFunc(d.able, q.mayEmulate) {
		d, err = s.decide(ctx, q, s.everyRunner(q))
	}
	if err != nil {
		return false, err
	}
	if !slices.ContainsFunc(d.able, func(h host) bool { return h.Name == runner }) {
		q.turn.Declined(runner)
		return true, nil
	}
	if err = try(runner); turns.IsFull(err) && !q.lacksChips {
		return !q.turn.WaitAgain(err), err
	}
	return declined(err), err
}

// runOnce calls try for the runners in order of preference.
func (s *Scheduler) runOnce(ctx context.Context, q *search, try func(runner string) error) error {
	if next, err := s.runOnSample(ctx, q, try); !next {
		return err
	}
	d, err := s.decide(ctx, q, s.everyRunner(q))
	if err != nil {
		return err
	}
	q.barred = d.barred
	next, err := tryEach(d.able, try)
	if !next {
		return err
	}
	if s.needsPilot(q, d, err) {
		if err := s.Images.Index.CheckReachable(auth.Caller(ctx).Subject, input.Clip(q.image, maxImageName)); err != nil {
			return err // no pilot could get the image
		}
		unserved := s.checkPools(ctx, q)
		if unserved == nil {
			return s.runOnNewPilot(ctx, q, try)
		}
		if err == nil && !d.permanent {
			return unserved
		}
	}
	return s.refusal(ctx, q, d, err, try)
}

// needsPilot reports whether a further pilot could help. It would refuse what the others refuse.
func (s *Scheduler) needsPilot(q *search, d decision, err error) bool {
	return q.pooled != nil && !q.lacksChips && problem.Of(err).GetReason() != problem.Unsupported && !slices.ContainsFunc(d.unable, func(h host) bool { return h.Pooled })
}

func (s *Scheduler) runOnNewPilot(ctx context.Context, q *search, try func(runner string) error) error {
	q.summons = true
	if err := s.Pools.InstanceWait(ctx, q.pooled); err != nil {
		return err
	}
	d, err := s.decide(ctx, q, s.everyRunner(q))
	if err != nil {
		return err
	}
	next, err := tryEach(d.able, try)
	if !next {
		return err
	}
	if err := s.Pools.InstanceWait(ctx, q.pooled); err != nil { // other starts have filled it
		return err
	}
	return s.refusal(ctx, q, d, err, try)
}

// tryEach returns the first runner's error, with next, if every runner declined. It prefers one that is only full.
func tryEach(hosts []host, try func(runner string) error) (next bool, first error) {
	attempts := 0
	for _, h := range hosts {
		err := try(h.Name)
		if turns.IsBehind(err) && turns.IsBehind(first) {
			continue
		}
		if !declined(err) {
			return false, err
		}
		if first == nil || turns.IsFull(err) && !turns.IsFull(first) {
			first = err
		}
		if !turns.IsBehind(err) {
			attempts++
		}
		if attempts == maxAttempts {
			break
		}
	}
	return true, first
}

// declined reports whether a runner started nothing, and another might.
func declined(err error) bool {
	switch problem.Of(err).GetReason() {
	case problem.RunnerDraining, problem.RunnerUnreachable, problem.Unsupported, problem.TierUnavailable:
		return true
	case problem.QuotaExceeded, problem.StoreFailed:
		return connect.IsWireError(err)
	}
	return turns.IsBehind(err) || connect.CodeOf(err) == connect.CodeResourceExhausted
}

// refusal explains why no runner took the instance. err is that of a runner that was tried.
func (s *Scheduler) refusal(ctx context.Context, q *search, d decision, err error, try func(runner string) error) error {
	if err == nil || problem.Of(err).GetReason() == problem.RunnerUnreachable {
		if wait := s.awaitReturn(ctx, q, d); wait != nil {
			return wait
		}
	}
	switch {
	case err != nil:
		return err
	case len(d.unable) > 0:
		return try(d.unable[0].Name)
	case q.named == "" || len(d.rejected) == 0:
		return cmp.Or(s.unsatisfiable(ctx, q), routing.NoneEligible(d.rejected))
	}
	switch why := d.rejected[0]; why.Reason {
	case fit.Down:
		return rpcerr.Unreachable(q.named)
	case fit.Draining:
		return problem.Draining(q.named, links.Schedule(s.Store.Read().Runner(q.named), s.Links.Get(q.named)))
	case fit.Cordoned:
		return problem.New(connect.CodeFailedPrecondition, problem.RunnerCordoned, "name another runner, or omit the runner to have one chosen",
			"runner %q is cordoned and takes no new instances", q.named)
	default:
		e := problem.New(connect.CodeFailedPrecondition, problem.NoRunner, "use another runner", "runner %q cannot run the instance: %s", q.named, why.Message)
		e.Field = requestFields[why.Reason]
		return e
	}
}

// refuseStart returns an error if a runner takes no further instance, wherever it was placed.
func refuseStart(view state.Reader, l *links.Link) error {
	runner := l.Name
	if s := links.Schedule(view.Runner(runner), l); s == skerryv1.RunnerDraining || s == skerryv1.RunnerDrained {
		return problem.Draining(runner, s)
	}
	if view.Pilot(runner).GetReason() != "" {
		return problem.Draining(runner, skerryv1.PilotLeaving)
	}
	return nil
}
