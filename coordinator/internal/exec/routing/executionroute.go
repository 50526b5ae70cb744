package routing

import (
	"cmp"
	"context"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ExecutionRouter finds existing executions, jobs and saved outputs by their ids.
type ExecutionRouter struct {
	Router *Router
	Held   HeldExecutions
}

// holder is the target of calls on one execution: its runner, or its pool.
type holder interface {
	// runner returns the runner that has the execution now. It returns "" if there is none, or if the caller's token hides the execution.
	runner(ctx context.Context) string
	// route returns the runner for a call, after doing any part of it that no runner can.
	route(ctx context.Context, call executionCall) (Target, error)
	// describe completes a runner's record. It reports whether a later one exists elsewhere.
	describe(e *skerryv1.Execution) (outdated bool)
}

// executionCall is a call on an existing execution or job.
type executionCall struct {
	request proto.Message
	id      string
	// find authorizes the call, and returns the runner that has the execution now.
	find func(ctx context.Context, id string) (Target, error)
	// send is set if the response is a stream.
	send func(proto.Message) error
}

// noHolder is the holder of a malformed id.
type noHolder struct{}

func (noHolder) runner(context.Context) string { return "" }

func (noHolder) route(ctx context.Context, call executionCall) (Target, error) {
	return call.find(ctx, call.id)
}

func (noHolder) describe(*skerryv1.Execution) bool { return false }

// holderOf chooses by the runner number that an id carries.
func (c ExecutionRouter) holderOf(ctx context.Context, kind ids.Kind, text string) holder {
	id, err := ids.Parse(kind, text)
	if err != nil {
		return noHolder{}
	}
	view := c.Router.Store.Read()
	switch runner := view.RunnerByNumber(id.Runner()); {
	case runner == nil:
		return strayHolder{executions: c, kind: kind, id: id}
	case runner.GetStorageOnly() || c.Held.Has(ctx, runner.GetName(), id.As(ids.Execution).String()):
		return poolHolder{held: c.Held, storage: runner.GetName(), pooled: runner.GetStorageOnly(), id: id.As(ids.Execution).String()}
	case c.Router.Links.Open(runner.GetName()) == nil:
		return strayHolder{executions: c, kind: kind, id: id, home: runner.GetName()}
	default:
		return connectedHolder{strayHolder{executions: c, kind: kind, id: id, home: runner.GetName()}}
	}
}

func (c ExecutionRouter) route(ctx context.Context, kind ids.Kind, call executionCall) (Target, error) {
	to, err := c.holderOf(ctx, kind, call.id).route(ctx, call)
	if _, result := call.request.(*skerryv1.GetJobResultRequest); result && err == nil {
		return c.routeJobResult(ctx, to, call.id)
	}
	return to, err
}

func (c ExecutionRouter) describe(ctx context.Context, e *skerryv1.Execution) (outdated bool) {
	return c.holderOf(ctx, ids.Execution, e.GetId()).describe(e)
}

// Read is GetExecution for the coordinator's own use: it marks no completion as seen.
func (c ExecutionRouter) Read(ctx context.Context, id string, waitMS uint32) (*skerryv1.Execution, error) {
	req := &skerryv1.GetExecutionRequest{ExecutionId: id, WaitMs: &waitMS}
	to, err := c.route(ctx, ids.Execution, executionCall{request: req, id: id, find: c.routeExecution})
	if err != nil {
		return nil, err
	}
	res, err := Forward(ctx, to, req, to.Link.Executions.GetExecution, Reads)
	if err != nil {
		return nil, err
	}
	c.describe(ctx, res.Msg.GetExecution())
	return res.Msg.GetExecution(), nil
}

// RouteOwnExecution finds the runner whose number the id carries. Ids that are
// malformed, of unknown runners, of runners that the token is not for or where
// the agent has nothing are all answered alike, so that nobody learns what
// exists. Whether the execution is the agent's own is for the runner to check.
func (c ExecutionRouter) RouteOwnExecution(ctx context.Context, text string) (Target, error) {
	runner, err := c.executionRunner(ctx, text)
	if err != nil {
		return Target{}, err
	}
	ws := recordsOn(c.Router, auth.Caller(ctx).Subject, runner)
	if ws == nil {
		return Target{}, noExecution()
	}
	return c.Router.Reach(ws)
}

// routeExecution is routeOwnExecution, for executions of descendants too: the
// runner is asked whose it is when a descendant has a workspace there.
func (c ExecutionRouter) routeExecution(ctx context.Context, text string) (Target, error) {
	runner, err := c.executionRunner(ctx, text)
	if err != nil {
		return Target{}, err
	}
	view, agent := c.Router.Store.Read(), auth.Caller(ctx).Subject
	for _, child := range view.Descendants(agent) {
		if ws := recordsOn(c.Router, child.GetName(), runner); ws != nil {
			return c.routeFamily(ctx, view, ws, text)
		}
	}
	return c.RouteOwnExecution(ctx, text)
}

// routeFamily asks the runner of ws whose an execution is. An older runner does
// not tell: there only the caller's own are found.
func (c ExecutionRouter) routeFamily(ctx context.Context, view state.Reader, ws *raftlogv1.Workspace, text string) (Target, error) {
	to, err := c.Router.Reach(ws)
	if err != nil {
		return Target{}, err
	}
	res, err := to.Link.Control.FindExecution(ctx, connect.NewRequest(&skerryv1.FindExecutionRequest{ExecutionId: text}))
	switch connect.CodeOf(err) {
	case connect.CodeNotFound:
		return Target{}, noExecution()
	case connect.CodeUnimplemented:
		return c.RouteOwnExecution(ctx, text)
	}
	if err != nil {
		return Target{}, to.Failure(ctx, err, Reads)
	}
	owner := res.Msg.GetAgent()
	if !auth.Caller(ctx).InFamily(view, owner) {
		return Target{}, noExecution()
	}
	if to.Workspace = recordsOn(c.Router, owner, ws.GetRunner()); to.Workspace == nil {
		return Target{}, noExecution()
	}
	return to, nil
}

// routeForeign finds an execution of any agent, for an admin to end it.
func (c ExecutionRouter) routeForeign(ctx context.Context, text string) (Target, error) {
	runner, err := c.executionRunner(ctx, text)
	if err != nil {
		return Target{}, err
	}
	to, err := c.Router.reachRunner(ctx, runner)
	if err != nil {
		return Target{}, err
	}
	res, err := to.Link.Control.FindExecution(ctx, connect.NewRequest(&skerryv1.FindExecutionRequest{ExecutionId: text}))
	if connect.CodeOf(err) == connect.CodeNotFound {
		return Target{}, noExecution()
	}
	if err != nil {
		return Target{}, to.Failure(ctx, err, Reads)
	}
	// The rank of a gang belongs to no workspace.
	to.Workspace = cmp.Or(recordsOn(c.Router, res.Msg.GetAgent(), runner), &raftlogv1.Workspace{Agent: res.Msg.GetAgent(), Runner: runner})
	return to, nil
}

// executionRunner is the name of the runner that an id carries.
func (c ExecutionRouter) executionRunner(ctx context.Context, text string) (string, error) {
	runner := c.holderOf(ctx, ids.Execution, text).runner(ctx)
	if runner == "" {
		return "", missingExecution(c.Router.Store.Read(), auth.Caller(ctx), text)
	}
	return runner, nil
}

func noExecution() *problem.Error { return problem.Missing("executionId", "no such execution") }

func noJob() *problem.Error { return problem.Missing("jobId", "no such job") }

// routeJob finds the runner of a job, which knows whose it is.
func (c ExecutionRouter) routeJob(ctx context.Context, job string) (Target, error) {
	id, err := ids.Parse(ids.Job, job)
	if err != nil {
		return Target{}, noJob()
	}
	to, err := c.routeExecution(ctx, id.As(ids.Execution).String())
	if err != nil && rpcerr.From(err).Reason == problem.NotFound {
		return Target{}, noJob()
	}
	return to, err
}

// routeOutput finds the runner of a saved output.
func (c ExecutionRouter) routeOutput(ctx context.Context, field, ref string) (Target, error) {
	runner := c.holderOf(ctx, ids.Output, ref).runner(ctx)
	if runner == "" {
		return Target{}, problem.Missing(field, "no such output")
	}
	return c.Router.reachRunner(ctx, runner)
}
