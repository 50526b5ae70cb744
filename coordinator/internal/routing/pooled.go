package routing

import (
	"cmp"
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/auth"
	"skerry.internal/coordinator/placement"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Pools runs the work of workspaces that move between a storage runner and pilots.
// Such work is held: its id and its record belong to the storage runner.
type Pools interface {
	// Check returns an error if no pool could serve the caller's request.
	Check(ctx context.Context, need *skerryv1.Held) error
	// Submit holds a request, and waits until a pilot has it or the time has come.
	Submit(ctx context.Context, ws *raftlogv1.Workspace, req *skerryv1.HoldExecutionRequest, onlyKnown string, until time.Time) (id string, err error)
	// Summon waits a little for the workspace to be on a pilot, and requests one.
	Summon(ctx context.Context, ws *raftlogv1.Workspace) error
	// Locate returns the runner that has an execution of a storage runner now.
	Locate(ctx context.Context, storage, id string) (runner string)
	// Await returns when the execution does not wait for a pilot, or ctx ends.
	Await(ctx context.Context, id string)
	// Cancel ends an agent's execution if it still waits.
	Cancel(ctx context.Context, agent, id, reason string) error
	// Describe sets what a held execution waits for. It reports whether a pilot has it.
	Describe(e *skerryv1.Execution) (sent bool)
	// Finished notes that a caller has seen the end of an execution.
	Finished(id string)
	// Waiting lists outlines of the executions that wait.
	Waiting() []*skerryv1.Execution
	// Bring copies a finished execution from the storage runner to the workspace's pilot.
	Bring(ctx context.Context, ws *raftlogv1.Workspace, id string) error
}

// PoolRouter routes the calls of workspaces that belong to pools.
type PoolRouter struct{ *Router }

// Pooling returns the PoolRouter of a Router.
func Pooling(c *Router) PoolRouter { return PoolRouter{c} }

// namesPool reports whether a name stands for the caller's pooled workspace. That of
// a pilot does even after the pilot has gone.
func namesPool(view state.Reader, runner string) bool {
	return view.PoolRunner(runner) || state.PilotName.MatchString(runner) && view.Runner(runner) == nil && len(view.Pools()) > 0
}

// pooledFor returns the workspace for a call that needs a pilot, or nil if the call goes
// to a permanent runner. It does not enter the gate.
func (c PoolRouter) pooledFor(ctx context.Context, w Request, need *skerryv1.Held) (*raftlogv1.Workspace, error) {
	id, view := auth.Caller(ctx), c.Store.Read()
	if len(view.StorageRunners()) == 0 && len(view.Pools()) == 0 || w.runner != "" && !id.Allows(w.runner) {
		return nil, nil
	}
	if name := cmp.Or(w.runner, usualRunner(view, id)); name != "" {
		if !namesPool(view, name) {
			return nil, nil
		}
		return c.pooledWorkspace(ctx, name)
	}
	if _, err := c.Placer.placeAgent(view, id, w); err == nil || len(view.Pools()) == 0 {
		return nil, nil
	}
	if err := c.Pools.Check(ctx, need); err != nil {
		if slices.ContainsFunc(view.Runners(), func(r *raftlogv1.Runner) bool { return !view.PoolRunner(r.GetName()) }) {
			return nil, nil // placement explains why they do not fit
		}
		return nil, err
	}
	return c.pooledWorkspace(ctx, "")
}

// pooledWorkspace finds the caller's pooled workspace, or creates it on a storage runner.
func (c PoolRouter) pooledWorkspace(ctx context.Context, runner string) (*raftlogv1.Workspace, error) {
	id := auth.Caller(ctx)
	ws := c.Store.Read().Pooled(id.Subject)
	if ws == nil {
		unlock, err := c.Assigns.Lock(ctx, id.Subject)
		if err != nil {
			return nil, err
		}
		defer unlock()
		if ws, err = c.createPooled(ctx, id, runner); err != nil {
			return nil, err
		}
	}
	for _, name := range []string{ws.GetHome(), ws.GetRunner()} {
		if !id.Allows(name) {
			return nil, id.OutOfScope(name, "")
		}
	}
	return ws, notDeleted(c.Store.Read(), ws)
}

// createPooled needs the agent's lock in Assigns.
func (c PoolRouter) createPooled(ctx context.Context, id auth.Identity, runner string) (*raftlogv1.Workspace, error) {
	view := c.Store.Read()
	if ws := view.Pooled(id.Subject); ws != nil {
		return ws, nil
	}
	if !view.Runner(runner).GetStorageOnly() {
		if runner = c.Placer.ChooseStorage(id.Subject, id.Runners); runner == "" {
			return nil, problem.New(connect.CodeUnavailable, problem.NoRunner, "start a runnerd with storage_only that the token allows", "pools need a storage runner, and none is up").Retry()
		}
	}
	return createWorkspace(ctx, c.Router, id.Subject, runner)
}

// ChooseStorage returns the storage runner that placement prefers, or "".
func (s *Placer) ChooseStorage(agent string, scope []string) string {
	view := s.Store.Read()
	return s.Choose(&raftlogv1.Workspace{Agent: agent}, func(runner string) bool {
		return view.Runner(runner).GetStorageOnly() && state.AllowsRunner(scope, runner)
	})
}

// Summon precedes a call that executes something but cannot be held, such as a change
// of an environment. It gets a pooled workspace onto a pilot. ctx must not have entered
// the gate, because a move waits for such calls.
func (c PoolRouter) Summon(ctx context.Context, runner string) error {
	if ctx.Value(onlyKnownKey{}) != nil {
		return nil
	}
	ws, err := c.pooledFor(ctx, Request{runner: runner}, &skerryv1.Held{})
	if ws == nil || err != nil {
		return err
	}
	return c.Pools.Summon(ctx, ws)
}

// summonFor is Summon for the runner of an environment, if the agent has a pooled workspace.
func (c PoolRouter) summonFor(ctx context.Context, field, environment string) error {
	if c.Store.Read().Pooled(auth.Caller(ctx).Subject) == nil {
		return nil
	}
	_, runner, err := c.findEnvironment(ctx, field, environment)
	if err != nil {
		return err
	}
	return c.Summon(ctx, runner)
}

// findEnvironment returns an environment's id and runner, and leaves the gate again.
func (c PoolRouter) findEnvironment(ctx context.Context, field, text string) (id, runner string, err error) {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	if id, err = c.environmentID(ctx, field, text); err != nil {
		return "", "", err
	}
	to, err := c.routeByID(ctx, ids.Environment, field, id)
	return id, to.Workspace.GetRunner(), err
}

// refuseStart rejects work for a storage runner or a leaving pilot. It follows Summon
// only if the workspace moved in between.
func refuseStart(view state.Reader, runner string) error {
	if view.Runner(runner).GetStorageOnly() || view.Pilot(runner).GetReason() != "" {
		return problem.New(connect.CodeUnavailable, problem.WaitingForPilot, "repeat the call", "the workspace is between two pilots").Retry()
	}
	return nil
}

// recordsAt is workspaceAt for reading executions. Storage runners and pilots have
// those of a pooled workspace wherever that is, and also while it moves.
func recordsAt(view state.Reader, agent, runner string) *raftlogv1.Workspace {
	ws := workspaceAt(view, agent, runner)
	if (ws == nil || Usable(ws) != nil) && view.PoolRunner(runner) && view.Homed(agent) != nil {
		return &raftlogv1.Workspace{Agent: agent, Runner: runner}
	}
	return ws
}

// holderOf returns the runner that has an execution or its output, or "".
func (c PoolRouter) holderOf(ctx context.Context, id ids.ID) string {
	view := c.Store.Read()
	switch runner := view.RunnerByNumber(id.Runner()); {
	case runner == nil: // pilots hand over the steps of environment changes
		return view.Homed(auth.Caller(ctx).Subject).GetHome()
	case runner.GetStorageOnly() && auth.Caller(ctx).Allows(runner.GetName()):
		return c.Pools.Locate(ctx, runner.GetName(), id.As(ids.Execution).String())
	default:
		return runner.GetName()
	}
}

// heldBy returns the id of the execution that text names as an execution or a job, if
// a storage runner gave it.
func (c PoolRouter) heldBy(text string) (execution string, held bool) {
	id, err := ids.Parse(ids.Execution, text)
	if err != nil {
		id, err = ids.Parse(ids.Job, text)
	}
	return id.As(ids.Execution).String(), err == nil && c.Store.Read().RunnerByNumber(id.Runner()).GetStorageOnly()
}

// withStorage adds the storage runner of the agent's executions to the runners to ask.
func withStorage(view state.Reader, agent string, asked []*raftlogv1.Workspace) []*raftlogv1.Workspace {
	home := view.Homed(agent).GetHome()
	if view.Runner(home) == nil {
		return asked
	}
	return append(asked, recordsAt(view, agent, home))
}

// withoutCopies keeps one record of each execution: the one that is furthest along.
func withoutCopies[Item interface{ GetId() string }](items []Item, record func(Item) *skerryv1.Execution) []Item {
	progress := func(item Item) int {
		e := record(item)
		return slices.Index([]bool{skerryv1.Terminal(e.GetState()), e.GetEpoch() > 0, true}, true)
	}
	slices.SortFunc(items, func(a, b Item) int {
		return cmp.Or(cmp.Compare(b.GetId(), a.GetId()), cmp.Compare(progress(a), progress(b)))
	})
	return slices.CompactFunc(items, func(a, b Item) bool { return a.GetId() == b.GetId() })
}

// describe sets what an execution waits for, if a storage runner holds it.
func (c PoolRouter) describe(e *skerryv1.Execution) (sent bool) {
	_, held := c.heldBy(e.GetId())
	if held && skerryv1.Terminal(e.GetState()) {
		c.Pools.Finished(e.GetId())
	}
	return held && e.GetEpoch() == 0 && c.Pools.Describe(e) // only a pilot's record has an epoch
}

func heldNeed(npus uint32, needs placement.Needs) *skerryv1.Held {
	return &skerryv1.Held{Npus: npus, Cpus: needs.CPUs, Memory: uint64(cmp.Or(needs.Memory, needs.Shm)), Volumes: needs.Volumes}
}
