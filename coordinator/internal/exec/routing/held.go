package routing

import (
	"context"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// HeldExecutions knows the executions of pools and visits, whose ids and records belong to their workspaces' homes.
type HeldExecutions interface {
	// Has reports whether a permanent runner holds an execution that waits for the leader, or runs elsewhere.
	Has(ctx context.Context, runner, id string) bool
	// Locate returns the runner that has an execution of a storage runner now.
	Locate(ctx context.Context, storage, id string) (runner string)
	// Await returns when the execution does not wait for a pilot, or ctx ends.
	Await(ctx context.Context, id string)
	// Cancel ends an agent's execution if it still waits.
	Cancel(ctx context.Context, agent, id, cause, reason string) error
	// Describe sets what a held execution waits for. It reports whether a pilot has it.
	Describe(e *skerryv1.Execution) (sent bool)
	// Finished notes that a caller has seen the end of an execution.
	Finished(id string)
	// Waiting lists outlines of the executions that wait.
	Waiting() []*skerryv1.Execution
	// Bring copies a finished execution from its home to the workspace's runner.
	Bring(ctx context.Context, home string, ws *raftlogv1.Workspace, id string) error
}

// poolHolder is the holder of an execution in the leader's queue. The execution is on the
// runner that journaled it, except while a pilot or a visited runner has it.
type poolHolder struct {
	held        HeldExecutions
	storage, id string
	// pooled is set if storage is a storage runner, and not a home.
	pooled bool
}

func (h poolHolder) runner(ctx context.Context) string {
	if !auth.Caller(ctx).Allows(h.storage) {
		return ""
	}
	runner := h.held.Locate(ctx, h.storage, h.id)
	if h.pooled { // a token must allow the pilot too, but need not allow a visited runner
		return inScope(ctx, runner)
	}
	return runner
}

// route waits for a pilot or cancels that wait, and then finds the execution again.
func (h poolHolder) route(ctx context.Context, call executionCall) (Target, error) {
	to, err := call.find(ctx, call.id)
	if err != nil {
		return Target{}, err
	}
	switch req := call.request.(type) {
	case *skerryv1.GetExecutionRequest:
		req.WaitMs = h.awaitPilot(ctx, req.GetWaitMs())
	case *skerryv1.GetJobRequest:
		req.WaitMs = h.awaitPilot(ctx, req.GetWaitMs())
	case *skerryv1.FollowExecutionLogsRequest:
		err = h.follow(ctx, to, req, call.send)
	case *skerryv1.CancelExecutionRequest, *skerryv1.CancelJobRequest:
		err = h.held.Cancel(ctx, to.Workspace.GetAgent(), h.id, to.stopCause(ctx), (&message{req}).text("reason"))
	case *skerryv1.WriteInputRequest, *skerryv1.ResizeTerminalRequest: // a runner waits for the start too
		h.held.Await(ctx, h.id)
		err = ctx.Err()
	default:
		return to, nil
	}
	if err != nil {
		return Target{}, err
	}
	return call.find(ctx, call.id)
}

// awaitPilot returns the part of a wait that is left.
func (h poolHolder) awaitPilot(ctx context.Context, waitMS uint32) *uint32 {
	if waitMS > input.MaxWaitMS {
		return &waitMS // the runner refuses it
	}
	until := time.Now().Add(time.Duration(waitMS) * time.Millisecond)
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	h.held.Await(ctx, h.id)
	return proto.Uint32(millisecondsUntil(until))
}

func millisecondsUntil(t time.Time) uint32 { return uint32(max(time.Until(t).Milliseconds(), 0)) }

// follow keeps a follower waiting until a pilot has the execution.
func (h poolHolder) follow(ctx context.Context, to Target, req *skerryv1.FollowExecutionLogsRequest, send func(proto.Message) error) error {
	if _, err := Forward(ctx, to, &skerryv1.GetExecutionRequest{ExecutionId: h.id}, to.Link.Executions.GetExecution, Reads); err != nil {
		return err
	}
	if err := send(&skerryv1.FollowExecutionLogsResponse{NextCursor: req.GetCursor()}); err != nil {
		return err
	}
	h.held.Await(ctx, h.id)
	return ctx.Err()
}

// routeJobResult sends GetJobResult to the workspace, which has the job's snapshot,
// and not to the runner that has its record.
func (c ExecutionRouter) routeJobResult(ctx context.Context, to Target, job string) (Target, error) {
	view, home := c.Router.Store.Read(), to.Link.Name
	ws := view.Pooled(to.Workspace.GetAgent())
	if ws.GetHome() != home {
		ws = view.WorkspaceNamed(to.Workspace.GetAgent(), home)
	}
	id, err := ids.Parse(ids.Job, job)
	if ws == nil || err != nil {
		return to, nil //nolint:nilerr // the runner refuses the id
	}
	at, err := c.Router.enter(ctx, ws)
	if err != nil || at.Link == to.Link {
		return at, err
	}
	if err := c.Held.Bring(ctx, home, at.Workspace, id.As(ids.Execution).String()); err != nil {
		if connect.CodeOf(err) == connect.CodeNotFound { // it has not ended
			return to, nil
		}
		return Target{}, err
	}
	return at, nil
}

// describe sets what the execution waits for.
func (h poolHolder) describe(e *skerryv1.Execution) bool {
	if skerryv1.Terminal(e.GetState()) {
		h.held.Finished(h.id)
	}
	return e.GetEpoch() == 0 && h.held.Describe(e) // only a pilot's record has an epoch
}

// waitingPage lists all agents' executions that wait for a pilot and match a request.
func waitingPage(held HeldExecutions, ask *skerryv1.ListExecutionsRequest) *skerryv1.ListExecutionsResponse {
	return &skerryv1.ListExecutionsResponse{Executions: slices.DeleteFunc(held.Waiting(), func(e *skerryv1.Execution) bool {
		return !slices.Contains([]string{"", e.GetState()}, ask.GetState()) || !slices.Contains([]string{"", e.GetRunner()}, ask.GetRunner()) ||
			ask.GetPageToken() != "" && e.GetId() >= ask.GetPageToken()
	})}
}

// explainMissing gives a reason for an id of a pilot that has gone. Commands are held
// and so never missing, but steps of environment changes and saved outputs can be.
func explainMissing(view state.Reader, to Target, text string, err error) error {
	kind, _, _ := strings.Cut(text, "_")
	id, invalid := ids.Parse(ids.Kind(kind), text)
	if connect.CodeOf(err) != connect.CodeNotFound || !view.Runner(to.Link.Name).GetStorageOnly() || invalid != nil || ids.Kind(kind) != ids.Execution && ids.Kind(kind) != ids.Output ||
		view.RunnerByNumber(id.Runner()) != nil || id.Runner() == 0 || id.Runner() >= view.Cluster().GetNextRunnerNumber() {
		return err
	}
	return problem.New(connect.CodeNotFound, problem.PilotLost, "repeat the call that created it", "%s was on a pilot that has gone", text)
}
