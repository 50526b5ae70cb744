package pools

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/access/audit"
	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// summonWait is how long a call that cannot be held waits for a pilot.
	summonWait = 10 * time.Second
	// wishLife is how long such a call creates demand after it was last made.
	wishLife = 10 * time.Minute
	// maxNeed limits what the leader keeps of a request, in bytes.
	maxNeed = 20 << 10
)

// Submitter queues agents' requests. It implements routing.Pools.
type Submitter struct {
	store statestore.Store
	queue *queue
	fleet *fleet
}

// Check implements routing.Pools.
func (s *Submitter) Check(ctx context.Context, h *skerryv1.Held) error {
	return unservable(s.store.Read(), callerNeed(ctx, h))
}

func callerNeed(ctx context.Context, h *skerryv1.Held) need {
	caller := auth.Caller(ctx)
	return needOf(h, caller.Runners).of(caller.Agent.GetProject())
}

// Submit implements routing.Pools.
func (s *Submitter) Submit(ctx context.Context, ws *raftlogv1.Workspace, req *skerryv1.HoldExecutionRequest, onlyKnown string, until time.Time) (string, error) {
	return s.hold(ctx, ws, req, s.Check(ctx, req.GetHeld()), onlyKnown, until)
}

// hold journals a request on its workspace's home. With a refusal or onlyKnown, it only looks its key up.
func (s *Submitter) hold(ctx context.Context, ws *raftlogv1.Workspace, req *skerryv1.HoldExecutionRequest, refusal error, onlyKnown string, until time.Time) (string, error) {
	id, h := auth.Caller(ctx), req.GetHeld()
	h.Agent, h.Workspace, h.TokenId, h.Delegated = ws.GetAgent(), ws.GetId(), id.TokenID, id.Delegated
	if proto.Size(h) > maxNeed {
		return "", problem.Limit("volumes", "20 KiB with the runner selector and the other names of the request", "name fewer or shorter ones")
	}
	l, err := s.queue.open(ctx, journalOf(s.store.Read(), ws))
	if err != nil {
		return "", err
	}
	call := connect.NewRequest(req)
	if refusal != nil || onlyKnown != "" { // its key may have started an execution before
		call.Header().Set(skerryv1.HeaderOnlyKnown, cmp.Or(onlyKnown, "without a pool"))
	}
	res, err := l.Held.HoldExecution(context.WithoutCancel(ctx), call)
	if err != nil {
		if refusal != nil && problem.Of(err).GetReason() == problem.RunnerDraining {
			return "", refusal
		}
		return "", targetOf(l).Failure(ctx, err, routing.StartOf(req.GetRequest()))
	}
	h.Id = res.Msg.GetExecutionId()
	h.Settings = res.Msg.GetSettings()
	e := s.queue.find(h.Id)
	if !res.Msg.GetKnown() {
		s.queue.mu.update(func() {
			e = cmp.Or(s.queue.entries[h.Id], &entry{Held: h, storage: l.Name})
			s.queue.entries[h.Id], e.attended = e, true
			e.foreground = inForeground(req.GetRequest())
		})
	}
	if e == nil {
		return h.Id, nil
	}
	return h.Id, s.attend(ctx, e, until)
}

func inForeground(req *skerryv1.HeldRequest) bool {
	options := cmp.Or(req.GetShell().GetOptions(), req.GetCommand().GetOptions())
	return req.GetJob() == nil && !options.GetBackground()
}

// attend waits until a pilot has e. Past the time, it waits only for a pilot that is
// ready, so that a bad request gets an error as on any runner.
func (s *Submitter) attend(ctx context.Context, e *entry, until time.Time) (refusal error) {
	limit, cancel := context.WithDeadline(ctx, until.Add(links.AskTimeout))
	defer cancel()
	defer time.AfterFunc(time.Until(until), func() { s.queue.mu.update(func() {}) }).Stop()
	s.queue.mu.await(limit, func() bool {
		mayHaveStarted := e.phase == unverified && len(e.refusals) == 0
		started := e.phase == sent || e.phase == closed || mayHaveStarted
		return started || e.phase == waiting && e.parked && !time.Now().Before(until)
	})
	s.queue.mu.Lock()
	defer s.queue.mu.Unlock()
	e.attended = false
	return e.refusal
}

// Summon implements routing.Pools.
func (s *Submitter) Summon(ctx context.Context, ws *raftlogv1.Workspace) error {
	id := auth.Caller(ctx)
	w := &wish{entry: entry{Held: &skerryv1.Held{Agent: ws.GetAgent(), Workspace: ws.GetId(), TokenId: id.TokenID}}, since: time.Now()}
	ready := func() bool {
		view := s.store.Read()
		now := view.Workspace(ws.GetId())
		if now.GetRestore() != nil || s.fleet.accepting(view, now.GetRunner()) == nil || !view.RunnerAdmits(now.GetRunner(), ws.GetAgent()) {
			return false
		}
		s.fleet.pilots[now.GetRunner()].idleSince = time.Time{}
		return true
	}
	s.queue.mu.Lock()
	there := ready()
	s.queue.mu.Unlock()
	if there {
		return nil
	}
	if err := s.Check(ctx, w.Held); err != nil {
		return err
	}
	record := func() {}
	s.queue.mu.update(func() {
		if s.queue.wishes[ws.GetId()] != nil { // the caller repeats its call until a pilot is up
			record = audit.Unchanged(ctx)
		}
		w = cmp.Or(s.queue.wishes[ws.GetId()], w)
		s.queue.wishes[ws.GetId()], w.asked = w, time.Now()
	})
	limit, cancel := context.WithTimeout(ctx, summonWait)
	defer cancel()
	if s.queue.mu.await(limit, ready) {
		record()
		return nil
	}
	s.queue.mu.Lock()
	defer s.queue.mu.Unlock()
	return problem.New(connect.CodeUnavailable, problem.WaitingForPilot, "repeat the call later", "the call needs a pilot, and waits for %s", s.fleet.waitingFor(&w.entry).text).Retry()
}

// WaitingCalls lists what Summon has requested for the agents and token scopes that are visible.
func (s *Submitter) WaitingCalls(visible func(agent string, scope []string) bool) (calls []*skerryv1.WaitingStart) {
	s.queue.mu.Lock()
	defer s.queue.mu.Unlock()
	for _, w := range s.queue.wishes {
		if visible(w.GetAgent(), s.store.Read().Token(w.GetTokenId()).GetRunners()) {
			calls = append(calls, &skerryv1.WaitingStart{Agent: w.GetAgent(), Kind: "workspace", Count: 1, Since: timestamppb.New(w.since), WaitingFor: s.fleet.waitingFor(&w.entry).text})
		}
	}
	return calls
}

// unservable returns an error if no pool could start a pilot for n.
func unservable(view state.Reader, n need) error {
	var reasons []string
	var longest uint32
	var closed string // a pool that only the project keeps from serving n
	remedy := "relax the requirements, or ask an admin for a pool that meets them"
	for _, pool := range view.Pools() {
		spec := state.PoolSpec(pool)
		fresh := machineOf(spec)
		if closed == "" && spec.GetMaxPilots() > 0 && fresh.lacks(n) == fit.Project && fit.Pool.Without(fit.Project).Fits(&fresh.Host, n.work) {
			closed = spec.GetName()
		}
		switch why := fresh.lacks(n); {
		case why == fit.OutOfScope:
		case spec.GetMaxPilots() == 0:
			reasons = append(reasons, spec.GetName()+": its max is 0")
		case why == "":
			return nil
		case why == fit.Time:
			longest = max(longest, spec.GetMaxTimeoutS())
		case why == fit.Nodes:
			remedy = "use fewer nodes, or ask an admin to raise the pool's max_nodes and max"
			fallthrough
		default:
			reasons = append(reasons, spec.GetName()+": "+fresh.explain(n))
		}
	}
	if len(view.Pools()) == 0 {
		reasons = []string{"the cluster has none"}
	}
	if longest > 0 {
		return problem.Limit("options.timeoutS", fmt.Sprintf("%d seconds, the most that a pool allows", longest),
			"use a shorter time limit, split the work, or ask an admin to raise the pool's time_limit; a command gets that less the pilot's handover and start-up margin")
	}
	if closed != "" {
		return routing.ClosedPool(closed, n.work.Project)
	}
	return problem.New(connect.CodeUnavailable, problem.NoRunner, remedy,
		"no pool can serve the request: %s", cmp.Or(input.Clip(strings.Join(reasons, "; "), input.MaxDetail), "the token allows none"))
}
