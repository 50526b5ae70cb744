package routing

import (
	"cmp"
	"context"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/exec/defaults"
	"skerry.internal/internal/api/action"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// defaultWaitMS is a runner's wait for a command without wait_ms.
const defaultWaitMS = 10_000

// Pools accepts work for workspaces that move between a storage runner and pilots.
type Pools interface {
	// Check returns an error if no pool could serve the caller's request.
	Check(ctx context.Context, need *skerryv1.Held) error
	// Submit holds a request, and waits until a pilot has it or the time has come.
	Submit(ctx context.Context, ws *raftlogv1.Workspace, req *skerryv1.HoldExecutionRequest, onlyKnown string, until time.Time) (id string, err error)
	// Summon waits a little for the workspace to be on a pilot, and requests one.
	Summon(ctx context.Context, ws *raftlogv1.Workspace) error
}

// poolExecutor queues a pooled workspace's work on its storage runner.
type poolExecutor struct {
	router     *Router
	executions ExecutionRouter
	pools      Pools
	workspace  *raftlogv1.Workspace
}

func (x poolExecutor) prepare(ctx context.Context) error { return x.pools.Summon(ctx, x.workspace) }

func (x poolExecutor) start(ctx context.Context, l launch) (*started, error) {
	until, err := l.waitEnd()
	if err != nil {
		return nil, err
	}
	need := l.need(ctx)
	if res, err := x.startedBefore(ctx, l); res != nil || err != nil {
		return res, err
	}
	if need.GetNodes() > 1 && l.network(ctx) == skerryv1.NetworkNone { // a pilot would refuse it only after the wait for its job
		e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "name a policy that has `host: true` in the pool's runnerd_config",
			"a gang of several nodes needs a network policy that gives the host's network")
		e.Field = l.prefix + "network"
		return nil, e
	}
	onlyKnown, _ := ctx.Value(onlyKnownKey{}).(string)
	id, err := x.pools.Submit(ctx, x.workspace, &skerryv1.HoldExecutionRequest{Held: need, Request: l.body}, onlyKnown, until)
	if err != nil {
		return nil, err
	}
	return x.executions.awaitHeld(ctx, l, x.workspace, id, until), nil
}

// waitEnd is when the call of a held request returns.
func (l launch) waitEnd() (time.Time, error) {
	if l.waitMS() > input.MaxWaitMS {
		return time.Time{}, problem.Limit(l.prefix+"waitMs", "30000 milliseconds", "").Suggest("wait again with %s", action.GetExecution)
	}
	return l.received.Add(time.Duration(l.waitMS()) * time.Millisecond), nil
}

// need is what a pilot must offer, given the caller's defaults.
func (l launch) need(ctx context.Context) *skerryv1.Held {
	h := &skerryv1.Held{Npus: l.npu, Cpus: l.needs.CPUs, Memory: uint64(cmp.Or(l.needs.Memory, l.needs.Shm)), Volumes: l.needs.Volumes, Nodes: l.nodes()}
	if opts := proto.CloneOf(l.options()); opts != nil {
		defaults.Apply(auth.Caller(ctx).Agent, opts)
		h.Selector, h.TimeoutS, h.Concurrent = l.options().GetRunnerSelector(), opts.GetTimeoutS(), opts.GetConcurrent() || l.options().GetJoin() != ""
	} else if job := proto.CloneOf(l.body.GetJob()); job != nil {
		defaults.Apply(auth.Caller(ctx).Agent, job)
		h.Concurrent = job.GetConcurrent()
	}
	return h
}

// waitMS is how long a runner would wait for the end before it responds.
func (l launch) waitMS() uint32 {
	switch opts := l.options(); {
	case opts == nil:
		return l.body.GetJob().GetWaitMs()
	case opts.GetBackground() && opts.GetWaitMs() <= input.MaxWaitMS:
		return 0
	case opts.WaitMs == nil:
		return defaultWaitMS
	default:
		return opts.GetWaitMs()
	}
}

// startedBefore finds a command that the key started on a permanent runner, before the
// workspace came to a storage runner.
func (x poolExecutor) startedBefore(ctx context.Context, l launch) (*started, error) {
	home, err := x.router.Reach(&raftlogv1.Workspace{Id: x.workspace.GetId(), Agent: x.workspace.GetAgent(), Runner: x.workspace.GetHome()})
	if err != nil {
		return nil, err
	}
	return repeated(x.router, home, l.options(), func(at Target) (*started, error) {
		if at.Link == home.Link {
			return nil, nil // the key may still be that of the unreachable runner
		}
		return l.send(ctx, at, keyed)
	})
}

// awaitHeld is the response to a launch that a runner has held. It never fails, because the caller needs the id.
func (c ExecutionRouter) awaitHeld(ctx context.Context, l launch, ws *raftlogv1.Workspace, id string, until time.Time) *started {
	res := &started{execution: c.readHeld(ctx, ws, id, until)}
	if l.body.GetJob() != nil {
		res.job = skerryv1.JobOf(res.execution)
	}
	return res
}

func (c ExecutionRouter) readHeld(ctx context.Context, ws *raftlogv1.Workspace, id string, until time.Time) *skerryv1.Execution {
	for range 2 { // its pilot may have left
		to, err := c.RouteOwnExecution(ctx, id)
		if err != nil {
			continue
		}
		req := &skerryv1.GetExecutionRequest{ExecutionId: id, WaitMs: proto.Uint32(millisecondsUntil(until))}
		if res, err := Forward(ctx, to, req, to.Link.Executions.GetExecution, Reads); err == nil {
			c.describe(ctx, res.Msg.GetExecution())
			return res.Msg.GetExecution()
		}
	}
	return &skerryv1.Execution{Id: id, Agent: ws.GetAgent(), Workspace: ws.GetId(), State: skerryv1.StateQueued, WaitingFor: "a runner that is not connected"}
}

// SendHeld starts a held execution on the runner that has its workspace. ctx has the
// identity of the agent that submitted it. Without terms, that runner's settings apply.
func (c *Router) SendHeld(ctx context.Context, ws *raftlogv1.Workspace, id string, req *skerryv1.HeldRequest, terms *skerryv1.HomeTerms) error {
	to, err := c.enter(ctx, ws)
	if err != nil {
		return err
	}
	if to.Link.Name != ws.GetRunner() {
		return rpcerr.Unreachable(ws.GetRunner())
	}
	l := launch{Request: Request{runner: ws.GetRunner()}, body: req}
	if (req.GetJob() != nil || l.options().GetNpu() > 0) && !auth.Caller(ctx).May(skerryv1.PermissionNPU) { // the request comes from a runner
		return auth.NoPermission(skerryv1.PermissionNPU)
	}
	if opts := l.options(); opts != nil {
		opts.WaitMs, opts.Background, l.prefix = nil, true, "options."
	} else if job := req.GetJob(); job != nil {
		job.WaitMs = nil
	}
	env := l.environment()
	if *env, err = c.environments().usedEnvironmentID(ctx, l.prefix+"environmentId", *env, l.Request); err != nil {
		return err
	}
	to.execution = id
	// As rank 0, a runner of 0.7 would not pass them on, and the other ranks would get the current ones.
	if l.nodes() < 2 || to.Link.Inventory().Scheduling.GetSettings() != nil {
		to.heldSkills = req.GetSkills()
	}
	to.skillsAt = MadeOn(c.Store.Read(), ids.Execution, id) // a migration may have given the workspace another home since
	to.terms = terms
	to.ImageHome = imageHome(c.Links, to.Workspace, terms.GetSettings())
	if req.GetJob() != nil {
		return l.sendHeldJob(ctx, to)
	}
	_, err = l.send(ctx, to, keyed)
	return err
}

// ImageOf returns the image of a held request, given the caller's defaults. It may be "".
func ImageOf(caller auth.Identity, req *skerryv1.HeldRequest) string {
	if req.GetJob() != nil {
		return ""
	}
	opts := proto.CloneOf(cmp.Or(launch{body: req}.options(), &skerryv1.RunOptions{}))
	defaults.Apply(caller.Agent, opts)
	return opts.GetImage()
}

// SupplyImage does the pull or copy of an image for which SendHeld would wait. The runner of ws need not have
// the workspace yet, and the call does not enter the gate. ctx and terms are as for SendHeld.
func (c *Router) SupplyImage(ctx context.Context, ws *raftlogv1.Workspace, image string, terms *skerryv1.HomeTerms) error {
	to, err := c.Reach(&raftlogv1.Workspace{Agent: ws.GetAgent(), Runner: ws.GetRunner()})
	if err != nil {
		return err
	}
	to.ImageHome = imageHome(c.Links, ws, terms.GetSettings())
	return c.Images(ctx, to, image)
}
