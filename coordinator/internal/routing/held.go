package routing

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/auth"
	"skerry.internal/coordinator/internal/defaults"
	"skerry.internal/coordinator/internal/input"
	"skerry.internal/coordinator/internal/rpcerr"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// defaultWaitMS is a runner's wait for a command without wait_ms.
const defaultWaitMS = 10_000

// heldCall is a command or a job on its way to a pool.
type heldCall struct {
	Request
	need        *skerryv1.Held
	request     *skerryv1.HeldRequest
	environment *string
	waitMS      uint32
}

// holdCommand returns nil and no error if the command is for a permanent runner.
func (c PoolRouter) holdCommand(ctx context.Context, w Request, opts *skerryv1.RunOptions, req *skerryv1.HeldRequest) (*skerryv1.Execution, error) {
	if view := c.Store.Read(); len(view.StorageRunners()) == 0 && len(view.Pools()) == 0 {
		return nil, nil
	}
	effective := proto.CloneOf(opts)
	defaults.Apply(auth.Caller(ctx).Agent, effective)
	call := heldCall{Request: w, need: heldNeed(w.npu, w.needs), request: req, environment: &opts.EnvironmentId, waitMS: defaultWaitMS}
	call.need.Selector, call.need.TimeoutS, call.need.Concurrent = opts.GetRunnerSelector(), effective.GetTimeoutS(), effective.GetConcurrent() || opts.GetJoin() != ""
	if opts.WaitMs != nil || opts.GetBackground() {
		call.waitMS = opts.GetWaitMs()
	}
	if opts.GetBackground() && call.waitMS <= input.MaxWaitMS {
		call.waitMS = 0
	}
	return c.hold(ctx, call)
}

// holdJob is holdCommand for a job.
func (c PoolRouter) holdJob(ctx context.Context, w Request, req *skerryv1.SubmitJobRequest) (*skerryv1.Job, error) {
	effective := proto.CloneOf(req)
	defaults.Apply(auth.Caller(ctx).Agent, effective)
	call := heldCall{Request: w, need: heldNeed(w.npu, w.needs), request: &skerryv1.HeldRequest{Request: &skerryv1.HeldRequest_Job{Job: req}},
		environment: &req.EnvironmentId, waitMS: req.GetWaitMs()}
	call.need.Concurrent = effective.GetConcurrent()
	e, err := c.hold(ctx, call)
	if e == nil {
		return nil, err
	}
	return skerryv1.JobOf(e), nil
}

func (c PoolRouter) hold(ctx context.Context, call heldCall) (*skerryv1.Execution, error) {
	until := time.Now().Add(time.Duration(call.waitMS) * time.Millisecond)
	// A starter base is resolved on the pilot, which may have to build it.
	if text := *call.environment; text != "" && !slices.Contains(starterBases, strings.ToLower(text)) && c.Store.Read().Pooled(auth.Caller(ctx).Subject) != nil &&
		(call.runner == "" || namesPool(c.Store.Read(), call.runner)) {
		id, runner, err := c.findEnvironment(ctx, call.prefix+"environmentId", text)
		if err != nil {
			return nil, err
		}
		*call.environment, call.runner = id, cmp.Or(call.runner, runner)
	}
	ws, err := c.pooledFor(ctx, call.Request, call.need)
	if ws == nil || err != nil {
		return nil, err
	}
	if call.waitMS > input.MaxWaitMS {
		return nil, problem.Limit(call.prefix+"waitMs", "30000 milliseconds", "wait again with GetExecution")
	}
	if e, err := c.heldBefore(ctx, ws, call.request); e != nil || err != nil {
		return e, err
	}
	onlyKnown, _ := ctx.Value(onlyKnownKey{}).(string)
	id, err := c.Pools.Submit(ctx, ws, &skerryv1.HoldExecutionRequest{Held: call.need, Request: call.request}, onlyKnown, until)
	if err != nil {
		return nil, err
	}
	return c.awaitHeld(ctx, ws, id, until), nil
}

// heldBefore finds a command that the key started on a permanent runner, before the
// workspace came to a storage runner.
func (c PoolRouter) heldBefore(ctx context.Context, ws *raftlogv1.Workspace, req *skerryv1.HeldRequest) (*skerryv1.Execution, error) {
	shell, command := req.GetShell(), req.GetCommand()
	home, err := c.Reach(&raftlogv1.Workspace{Id: ws.GetId(), Agent: ws.GetAgent(), Runner: ws.GetHome()})
	if err != nil {
		return nil, err
	}
	res, err := repeated(ctx, c.Router, home, cmp.Or(shell.GetOptions(), command.GetOptions()), func(at Target) (*connect.Response[skerryv1.Execution], error) {
		if at.Link == home.Link {
			return nil, nil // the key may still be that of the unreachable runner
		}
		e, err := run(ctx, at, req)
		if err != nil {
			return nil, err
		}
		return connect.NewResponse(e), nil
	})
	if res == nil || err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// awaitHeld reads an accepted execution. It never fails, because the caller needs the id.
func (c PoolRouter) awaitHeld(ctx context.Context, ws *raftlogv1.Workspace, id string, until time.Time) *skerryv1.Execution {
	for range 2 { // its pilot may have left
		to, err := c.RouteOwnExecution(ctx, id)
		if err != nil {
			continue
		}
		req := &skerryv1.GetExecutionRequest{ExecutionId: id, WaitMs: proto.Uint32(millisecondsUntil(until))}
		if res, err := Forward(ctx, to, req, to.Link.Executions.GetExecution, Reads); err == nil {
			c.describe(res.Msg.GetExecution())
			return res.Msg.GetExecution()
		}
	}
	return &skerryv1.Execution{Id: id, Agent: ws.GetAgent(), Workspace: ws.GetId(), State: skerryv1.StateQueued, WaitingFor: "a runner that is not connected"}
}

func millisecondsUntil(t time.Time) uint32 { return uint32(max(time.Until(t).Milliseconds(), 0)) }

// SendHeld starts a held execution on the pilot that has its workspace. ctx has the
// identity of the agent that submitted it.
func (c PoolRouter) SendHeld(ctx context.Context, ws *raftlogv1.Workspace, id string, req *skerryv1.HeldRequest) error {
	to, err := c.enter(ctx, ws)
	if err != nil {
		return err
	}
	if to.Link.Name != ws.GetRunner() {
		return rpcerr.Unreachable(ws.GetRunner())
	}
	environment, field := new(string), "environmentId"
	if opts := cmp.Or(req.GetShell().GetOptions(), req.GetCommand().GetOptions()); opts != nil {
		opts.WaitMs, opts.Background, environment, field = nil, true, &opts.EnvironmentId, "options.environmentId"
	} else if job := req.GetJob(); job != nil {
		job.WaitMs, environment = nil, &job.EnvironmentId
	}
	if *environment, err = c.usedEnvironmentID(ctx, field, *environment, Request{runner: ws.GetRunner()}); err != nil {
		return err
	}
	to.execution = id
	_, err = run(ctx, to, req)
	return err
}

// run forwards a request to a runner.
func run(ctx context.Context, to Target, req *skerryv1.HeldRequest) (*skerryv1.Execution, error) {
	switch {
	case req.GetShell() != nil:
		res, err := Forward(ctx, to, req.GetShell(), to.Link.Executions.RunShell, keyed)
		return msgOf(res).GetExecution(), err
	case req.GetCommand() != nil:
		res, err := Forward(ctx, to, req.GetCommand(), to.Link.Executions.RunCommand, keyed)
		return msgOf(res).GetExecution(), err
	default:
		res, err := Forward(ctx, to, req.GetJob(), to.Link.NPU.SubmitJob, keyed)
		return msgOf(res).GetJob().GetExecution(), err
	}
}

func msgOf[T any](res *connect.Response[T]) *T {
	if res == nil {
		return nil
	}
	return res.Msg
}

// whileHeld does the part of a call on a held execution that no runner can: it waits
// for a pilot, or cancels the wait. to is where the call would go, and so says whose
// the execution is. whileHeld reports whether the call must be routed again.
func (c PoolRouter) whileHeld(ctx context.Context, to Target, req proto.Message) (again bool, err error) {
	m := message{req}
	id, held := c.heldBy(cmp.Or(m.text("execution_id"), m.text("job_id")))
	if !held {
		return false, nil
	}
	switch req := req.(type) {
	case *skerryv1.GetExecutionRequest:
		req.WaitMs = c.awaitPilot(ctx, id, req.GetWaitMs())
	case *skerryv1.GetJobRequest:
		req.WaitMs = c.awaitPilot(ctx, id, req.GetWaitMs())
	case *skerryv1.CancelExecutionRequest, *skerryv1.CancelJobRequest:
		return true, c.Pools.Cancel(ctx, to.Workspace.GetAgent(), id, m.text("reason"))
	default:
		return false, nil
	}
	return true, nil
}

// awaitPilot returns the part of a wait that is left.
func (c PoolRouter) awaitPilot(ctx context.Context, id string, waitMS uint32) *uint32 {
	if waitMS > input.MaxWaitMS {
		return &waitMS // the runner refuses it
	}
	until := time.Now().Add(time.Duration(waitMS) * time.Millisecond)
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	c.Pools.Await(ctx, id)
	return proto.Uint32(millisecondsUntil(until))
}

// routeJobResult sends GetJobResult for a held job to the workspace, which has the
// job's snapshot, and not to the runner that has its record.
func (c PoolRouter) routeJobResult(ctx context.Context, to Target, job string) (Target, error) {
	id, held := c.heldBy(job)
	ws := c.Store.Read().Pooled(to.Workspace.GetAgent())
	if !held || ws == nil || to.Link.Name != ws.GetHome() {
		return to, nil
	}
	at, err := c.enter(ctx, ws)
	if err != nil || at.Link == to.Link {
		return at, err
	}
	if err := c.Pools.Bring(ctx, at.Workspace, id); err != nil {
		if connect.CodeOf(err) == connect.CodeNotFound { // it has not ended
			return to, nil
		}
		return Target{}, err
	}
	return at, nil
}

// explainMissing gives a reason for an id of a pilot that has gone. Commands are held
// and so never missing, but steps of environment changes and saved outputs can be.
func (c PoolRouter) explainMissing(to Target, text string, err error) error {
	kind, _, _ := strings.Cut(text, "_")
	id, invalid := ids.Parse(ids.Kind(kind), text)
	view := c.Store.Read()
	if connect.CodeOf(err) != connect.CodeNotFound || !view.Runner(to.Link.Name).GetStorageOnly() || invalid != nil || ids.Kind(kind) != ids.Execution && ids.Kind(kind) != ids.Output ||
		view.RunnerByNumber(id.Runner()) != nil || id.Runner() == 0 || id.Runner() >= view.Cluster().GetNextRunnerNumber() {
		return err
	}
	return problem.New(connect.CodeNotFound, problem.PilotLost, "repeat the call that created it", "%s was on a pilot that has gone", text)
}
