package routing

import (
	"cmp"
	"context"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/internal/base/starter"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Launcher routes the calls that start work.
type Launcher struct {
	Router     *Router
	Executions ExecutionRouter
	Pools      Pools
	Seen       seen
}

// executor is the target of new work: a permanent runner, or a pool.
type executor interface {
	// start runs a command or a job.
	start(ctx context.Context, l launch) (*started, error)
	// prepare gets the workspace to a runner that executes, for work that cannot be queued.
	prepare(ctx context.Context) error
}

// launch is a command or a job, and where it asks to run.
type launch struct {
	Request
	body     *skerryv1.HeldRequest
	received time.Time
	// named says that the caller has named its runner.
	named bool
}

// started is a runner's response to a launch. job is nil for a command.
type started struct {
	execution *skerryv1.Execution
	job       *skerryv1.Job
}

// options returns nil for a job.
func (l launch) options() *skerryv1.RunOptions {
	return cmp.Or(l.body.GetShell().GetOptions(), l.body.GetCommand().GetOptions())
}

// environment returns the request's field, in which routing replaces a name with an id.
func (l launch) environment() *string {
	if job := l.body.GetJob(); job != nil {
		return &job.EnvironmentId
	}
	return &cmp.Or(l.options(), &skerryv1.RunOptions{}).EnvironmentId
}

// send forwards the request to a runner.
func (l launch) send(ctx context.Context, to Target, e effect) (*started, error) {
	var out started
	var err error
	switch {
	case l.body.GetShell() != nil:
		res, failure := Forward(ctx, to, l.body.GetShell(), to.Link.Executions.RunShell, e)
		out.execution, err = msgOf(res).GetExecution(), failure
	case l.body.GetCommand() != nil:
		res, failure := Forward(ctx, to, l.body.GetCommand(), to.Link.Executions.RunCommand, e)
		out.execution, err = msgOf(res).GetExecution(), failure
	default:
		res, failure := Forward(ctx, to, l.body.GetJob(), to.Link.NPU.SubmitJob, e)
		out.execution, out.job, err = msgOf(res).GetJob().GetExecution(), msgOf(res).GetJob(), failure
	}
	if err != nil {
		return nil, err
	}
	return &out, nil
}

func (c *Launcher) start(ctx context.Context, w Request, body *skerryv1.HeldRequest) (*started, error) {
	l := launch{Request: w, body: body, received: time.Now(), named: w.runner != "" && w.joins == ""}
	to, err := c.executorFor(ctx, l)
	if err != nil {
		return nil, err
	}
	res, err := to.start(ctx, l)
	if err == nil {
		c.Seen.Saw(ctx, res.execution)
	}
	return res, err
}

// Prepare precedes a call that executes something but cannot be queued, such as a change
// of an environment. ctx must not have entered the gate, because a move waits for such calls.
func (c *Launcher) Prepare(ctx context.Context, runner string) error {
	if ctx.Value(onlyKnownKey{}) != nil {
		return nil
	}
	to, err := c.executorFor(ctx, launch{Request: Request{runner: runner}})
	if err != nil {
		return err
	}
	return to.prepare(ctx)
}

// prepareEnvironment is Prepare for the runner of an environment.
func (c *Launcher) prepareEnvironment(ctx context.Context, field, environment string) error {
	if c.Router.Store.Read().Pooled(auth.Caller(ctx).Subject) == nil {
		return nil // saves the lookup
	}
	_, runner, err := c.Router.environments().findEnvironment(ctx, field, environment)
	if err != nil {
		return err
	}
	return c.Prepare(ctx, runner)
}

// executorFor chooses a pool if the request or the agent's usual runner names one, or if
// only a pool can serve an agent's first request. It does not enter the gate.
func (c *Launcher) executorFor(ctx context.Context, l launch) (executor, error) {
	id, view, permanent := auth.Caller(ctx), c.Router.Store.Read(), runnerExecutor{c.Router, c.Executions}
	if len(view.StorageRunners()) == 0 && len(view.Pools()) == 0 {
		return permanent, nil
	}
	// A starter base is resolved on the pilot, which may have to build it.
	if env := l.environment(); *env != "" && !starter.Is(*env) && view.Pooled(id.Subject) != nil && (l.runner == "" || namesPool(view, l.runner)) {
		found, runner, err := c.Router.environments().findEnvironment(ctx, l.prefix+"environmentId", *env)
		if err != nil {
			return nil, err
		}
		*env, l.runner, view = found, cmp.Or(l.runner, runner), c.Router.Store.Read()
	}
	name := cmp.Or(l.runner, usualRunner(view, id))
	if name != "" && (!id.Allows(name) || !namesPool(view, name)) {
		return permanent, nil
	}
	if name == "" {
		if head, err := c.Router.Placer.placeAgent(view, id, l.Request); len(view.Pools()) == 0 || err == nil && l.impossibleOn(ctx, c.Router.Gangs, head) == nil {
			return permanent, nil
		}
		if err := c.Pools.Check(ctx, l.need(ctx)); err != nil {
			if slices.ContainsFunc(view.Runners(), func(r *raftlogv1.Runner) bool { return !view.PoolRunner(r.GetName()) }) {
				return permanent, nil // placement explains why they do not fit
			}
			return nil, err
		}
	}
	ws, err := c.Router.pooledWorkspace(ctx, name)
	return poolExecutor{router: c.Router, executions: c.Executions, pools: c.Pools, workspace: ws}, err
}

// runnerExecutor sends work to a permanent runner, or to the leader's queue.
type runnerExecutor struct {
	router     *Router
	executions ExecutionRouter
}

func (runnerExecutor) prepare(context.Context) error { return nil }

// start starts nothing if the request's idempotency key has already started an execution.
func (x runnerExecutor) start(ctx context.Context, l launch) (*started, error) {
	inGate, leave := context.WithCancel(ctx)
	defer leave()
	to, err := x.route(inGate, l)
	if err != nil {
		return nil, err
	}
	ask := func(at Target) (*started, error) { return l.send(inGate, at, StartOf(l.body)) }
	if res, err := repeated(x.router, to, l.options(), ask); res != nil || err != nil {
		return res, err
	}
	need, path, refusal := x.admit(inGate, l, to)
	to.ImageHome = imageHome(x.router.Links, to.Workspace, need.GetSettings())
	if path.Held {
		refusal = cmp.Or(refusal, x.refuseHeld(inGate, l, to, path))
		if refusal == nil {
			need.Revision, refusal = x.router.environments().headOf(inGate, *l.environment())
		}
		if refusal == nil {
			refusal = x.holdInputs(inGate, l, to, need)
		}
		leave()
		return x.hold(ctx, l, to.Workspace, need, refusal)
	}
	if refusal != nil {
		if res, _ := knownAt(to, ask); res != nil {
			return res, nil
		}
		return nil, refusal
	}
	res, err := x.send(inGate, l, to, ask)
	if path.Unused != nil && (err != nil || skerryv1.Terminal(res.execution.GetState())) {
		path.Unused()
	}
	return res, err
}

// route finds the workspace of a launch, and replaces the name of its environment with the id.
func (x runnerExecutor) route(ctx context.Context, l launch) (_ Target, err error) {
	if *l.environment() != "" {
		if l.runner, err = x.resolveEnvironment(ctx, l); err != nil {
			return Target{}, err
		}
		if !l.named {
			l.field = l.prefix + "environmentId"
		}
	}
	return x.router.routeRunner(ctx, l.Request)
}

// resolveEnvironment returns the runner of a launch that has an environment. It leaves the gate again, because that runner's visitor may have to leave.
func (x runnerExecutor) resolveEnvironment(ctx context.Context, l launch) (runner string, err error) {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	env, field := l.environment(), l.prefix+"environmentId"
	if *env, err = x.router.environments().usedEnvironmentID(ctx, field, *env, l.Request); err != nil {
		return "", err
	}
	runner, err = x.router.environments().environmentRunner(ctx, *env, l.runner)
	if err != nil && l.body.GetJob() != nil {
		err = moveField(err, field)
	}
	return runner, err
}

// send starts a launch on its workspace's runner.
func (x runnerExecutor) send(ctx context.Context, l launch, to Target, ask func(Target) (*started, error)) (*started, error) {
	end, err := x.router.beginStart(&to, StartOf(l.body) == keyed)
	if err != nil {
		return nil, err
	}
	defer end()
	if res, err := l.checkGang(ctx, x.router.Gangs, to, ask); res != nil || err != nil {
		return res, err
	}
	return ask(to)
}
