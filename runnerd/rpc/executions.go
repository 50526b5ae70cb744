package rpc

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/cleanup"
	"skerry.internal/internal/api/ending"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/workspace"
)

type executions struct {
	name       string
	current    func() settings
	submitter  *submitter
	engine     *execution.Engine
	workspaces *workspace.Manager
}

// RunShell implements ExecutionService.
func (s executions) RunShell(ctx context.Context, req *connect.Request[skerryv1.RunShellRequest]) (*connect.Response[skerryv1.RunShellResponse], error) {
	l, command, err := s.submitter.shellLaunch(req.Header(), req.Msg)
	if err != nil {
		return nil, err
	}
	e, err := s.submit(ctx, req, req.Msg.Options, command, l)
	return answer(&skerryv1.RunShellResponse{Execution: e}, err)
}

// RunCommand implements ExecutionService.
func (s executions) RunCommand(ctx context.Context, req *connect.Request[skerryv1.RunCommandRequest]) (*connect.Response[skerryv1.RunCommandResponse], error) {
	l, command, err := s.submitter.commandLaunch(req.Header(), req.Msg)
	if err != nil {
		return nil, err
	}
	e, err := s.submit(ctx, req, req.Msg.Options, command, l)
	return answer(&skerryv1.RunCommandResponse{Execution: e}, err)
}

func (s executions) submit(ctx context.Context, req connect.AnyRequest, o *skerryv1.RunOptions, command *skerryv1.Command, l execution.Launch) (*skerryv1.Execution, error) {
	d, err := wait("options.waitMs", waitField(o), defaultWait)
	if err != nil {
		return nil, err
	}
	if o.GetBackground() {
		d = 0
	}
	record := &skerryv1.Execution{Agent: req.Header().Get(skerryv1.HeaderAgent), Runner: s.name, Command: command, IdempotencyKey: o.GetIdempotencyKey(),
		Interactive: l.Input != nil, Terminal: l.Input != nil && l.Input.Terminal != nil}
	var w *workspace.Workspace
	if o.GetInstance() == "" {
		if checksOnlyOptions(req.Header(), o.GetIdempotencyKey()) {
			return nil, s.checkOptions(ctx, req.Header(), o, &l, command)
		}
		if w, err = workspaceForLaunch(ctx, s.workspaces, req.Header(), o.GetIdempotencyKey()); err != nil {
			return nil, err
		}
	}
	if req.Header().Get(skerryv1.HeaderOnlyKnown) != "" && record.IdempotencyKey != "" && o.GetInstance() == "" {
		// A former runner of the workspace is asked for the key too, and need not have the chips or volumes.
		id, err := s.submitter.begin(ctx, req, w, record, l)
		if err != nil {
			return nil, err
		}
		return s.engine.Await(ctx, record.Agent, id, d)
	}
	if record.Environment, err = s.submitter.useEnvironment(ctx, req.Header(), o.GetEnvironmentId(), &l); err != nil {
		return nil, err
	}
	if err := s.submitter.useDevices(ctx, req.Header(), o, &l); err != nil {
		return nil, err
	}
	if o.GetInstance() == "" {
		err = s.submitter.applyOptions(ctx, submission{req.Header(), w, o, o.GetJoin(), "options.", &l, command})
	} else {
		w, err = s.submitter.useInstance(ctx, req.Header(), o, &l, command)
	}
	if err != nil {
		// A repeat finds its execution even if its instance, or the one that it joined, has ended.
		// A held one that this runner knows has not started, so the leader must get the error.
		if id, _ := s.engine.Known(ctx, record, callIdentity(req)); id != "" && id != req.Header().Get(skerryv1.HeaderExecution) {
			return s.engine.Await(ctx, record.Agent, id, d)
		}
		return nil, err
	}
	l.Attachments.ReadOnlyVolumes = o.GetReadOnlyVolumes()
	l.CheckVenv = l.Image != "" && l.Environment != ""
	l.Cleanup = cleanup.Request(req.Any())
	id, err := s.submitter.begin(ctx, req, w, record, l)
	if err != nil {
		return nil, err
	}
	return s.engine.Await(ctx, record.Agent, id, d)
}

// begin accepts an execution, or finds the one that used the key before; while
// the runner is drained it does no more than that.
func (s *submitter) begin(ctx context.Context, req connect.AnyRequest, w *workspace.Workspace, record *skerryv1.Execution, l execution.Launch) (string, error) {
	why := req.Header().Get(skerryv1.HeaderOnlyKnown)
	if why == "" {
		if err := s.admit(req, record); err != nil {
			return "", err
		}
		if err := s.makeRank(ctx, req, record, &l); err != nil {
			return "", err
		}
		return s.engine.Submit(ctx, w, record, l, callIdentity(req))
	}
	id, err := s.engine.Known(ctx, record, callIdentity(req))
	if err == nil && id == "" {
		err = problem.Draining(s.name, why)
	}
	return id, err
}

// identity is the request without what does not change what is run.
func identity(req any) proto.Message {
	m := proto.Clone(req.(proto.Message))
	var o *skerryv1.RunOptions
	switch r := m.(type) {
	case *skerryv1.RunShellRequest:
		o = r.Options
	case *skerryv1.RunCommandRequest:
		o = r.Options
	case *skerryv1.SubmitJobRequest:
		r.WaitMs, r.IdempotencyKey, r.Runner = nil, "", ""
	}
	if o != nil {
		o.WaitMs, o.Background, o.IdempotencyKey, o.Runner, o.RunnerSelector, o.FirstUse = nil, false, "", "", nil, false
		o.WaitForReader = false
	}
	return m
}

// GetExecution implements ExecutionService.
func (s executions) GetExecution(ctx context.Context, req *connect.Request[skerryv1.GetExecutionRequest]) (*connect.Response[skerryv1.GetExecutionResponse], error) {
	agent := req.Header().Get(skerryv1.HeaderAgent)
	d, err := wait("waitMs", req.Msg.WaitMs, 0)
	if err != nil {
		return nil, err
	}
	e, err := s.engine.Await(ctx, agent, req.Msg.ExecutionId, d)
	return answer(&skerryv1.GetExecutionResponse{Execution: e}, err)
}

// ListExecutions implements ExecutionService.
func (s executions) ListExecutions(ctx context.Context, req *connect.Request[skerryv1.ListExecutionsRequest]) (*connect.Response[skerryv1.ListExecutionsResponse], error) {
	agent := req.Header().Get(skerryv1.HeaderAgent)
	limit, err := limited("limit", req.Msg.Limit, 50, 200)
	if err != nil {
		return nil, err
	}
	if err := checkState(req.Msg.State); err != nil {
		return nil, err
	}
	var list []*skerryv1.Execution
	switch {
	case req.Msg.Instance != "":
		if _, err = s.submitter.instance(req.Header(), req.Msg.Instance); err == nil {
			list, err = s.engine.Queries.Commands(ctx, agent, req.Msg.Instance, req.Msg.Pid)
		}
		list = slices.DeleteFunc(list, func(e *skerryv1.Execution) bool {
			return req.Msg.State != "" && e.State != req.Msg.State || req.Msg.PageToken != "" && e.Id >= req.Msg.PageToken
		})
	case !req.Msg.Everybody:
		list, err = s.engine.List(ctx, agent, req.Msg.State, req.Msg.PageToken, limit+1)
	case req.Header().Get(skerryv1.HeaderRole) != skerryv1.RoleAdmin:
		err = problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "leave it out, or use an admin's token", "everybody: is for admins")
	case skerryv1.Terminal(req.Msg.State):
		list, err = s.engine.Queries.Ended(ctx, req.Msg.State, req.Msg.PageToken, limit+1)
	default:
		list = s.engine.Everybody(req.Msg.State, req.Msg.PageToken, limit+1)
	}
	if err != nil {
		return nil, err
	}
	out := &skerryv1.ListExecutionsResponse{Executions: list}
	if len(list) > limit {
		out.Executions = list[:limit]
		out.NextPageToken = list[limit-1].Id
	}
	return connect.NewResponse(out), nil
}

func checkState(state string) error {
	switch state {
	case "", skerryv1.StateQueued, skerryv1.StateRunning, skerryv1.StateCompleted, skerryv1.StateFailed, skerryv1.StateCancelled, skerryv1.StateUnknown:
		return nil
	}
	return problem.Invalid("state", "use queued, running, completed, failed, cancelled or unknown", "%.64q is not a state", state)
}

// CancelExecution implements ExecutionService.
func (s executions) CancelExecution(ctx context.Context, req *connect.Request[skerryv1.CancelExecutionRequest]) (*connect.Response[skerryv1.CancelExecutionResponse], error) {
	agent := req.Header().Get(skerryv1.HeaderAgent)
	if x := s.engine.Runtime.Executions.Find(req.Msg.ExecutionId); x != nil && x.Agent == agent && ending.OfCall(req.Header()) == ending.Operator {
		x.Process.Blame(ending.Operator)
	}
	if req.Msg.Kill && len(req.Msg.Reason) <= maxReason {
		s.engine.Instances.Kill(ctx, agent, req.Msg.ExecutionId, cmp.Or(req.Msg.Reason, "killed"))
	}
	e, err := cancelExecution(ctx, s.engine, agent, req.Msg.ExecutionId, req.Msg.Reason, req.Msg.WaitMs)
	return answer(&skerryv1.CancelExecutionResponse{Execution: e}, err)
}

// cancelExecution asks for an execution's end and waits for it, if so long.
func cancelExecution(ctx context.Context, engine *execution.Engine, agent, id, reason string, waitMs *uint32) (*skerryv1.Execution, error) {
	d, err := wait("waitMs", waitMs, defaultWait)
	if err != nil {
		return nil, err
	}
	if len(reason) > maxReason {
		return nil, problem.Limit("reason", "1000 bytes", "use a shorter reason")
	}
	if err := engine.Cancel(ctx, agent, id, reason); err != nil {
		return nil, err
	}
	return engine.Await(ctx, agent, id, d)
}

func waitField(o *skerryv1.RunOptions) *uint32 {
	if o == nil {
		return nil
	}
	return o.WaitMs
}
