// Package toolservice implements the calls that MCP tools make beyond the public API,
// and the approval of tool calls.
package toolservice

import (
	"cmp"
	"context"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/access/audit"
	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/records"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/wire"
)

// Service implements skerry.v1.ToolService and skerry.v1.ApprovalService.
type Service struct {
	Records  records.Table
	Router   *routing.Router
	Launcher *routing.Launcher
}

// ToolsOnly refuses calls that come neither from a tool's handler nor from a worker.
func ToolsOnly() connect.UnaryInterceptorFunc {
	return func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			if !auth.IsFromTool(ctx) && !auth.Caller(ctx).Delegated {
				return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "call the tool through /mcp", "only tools may make this call")
			}
			return next(ctx, req)
		}
	}
}

// CallWorker implements ToolServiceHandler.
func (s *Service) CallWorker(ctx context.Context, req *connect.Request[skerryv1.CallWorkerRequest]) (*connect.Response[skerryv1.CallWorkerResponse], error) {
	if strings.HasPrefix(req.Msg.Tool, toolspec.ProgressPrefix) && !req.Msg.Delegate {
		audit.Unchanged(ctx)
	}
	if err := s.Launcher.Prepare(ctx, ""); err != nil {
		return nil, err
	}
	inGate, leave := context.WithCancel(ctx) // a worker does not use the files, and may run a command that moves them
	defer leave()
	to, err := s.Router.RouteSelector(inGate, nil)
	if err == nil && !s.Records.Store.Read().PoolRunner(to.Link.Name) {
		leave()
		to, err = s.Router.AtHome(to)
	}
	if err != nil {
		return nil, err
	}
	id := auth.Caller(ctx)
	req.Msg.Caller = &skerryv1.ToolCaller{Agent: id.Subject, Parent: id.Agent.GetParent(), Project: id.Agent.GetProject(),
		Workspace: to.Workspace.GetId(), Runner: to.Link.Name, Policies: id.Policy}
	if req.Msg.Delegate {
		if req.Msg.Caller.Credential, err = auth.Delegate(s.Records.Store, id); err != nil {
			return nil, err
		}
	}
	runner := connect.NewClient[skerryv1.CallWorkerRequest, skerryv1.CallWorkerResponse](to.Link.Conn, link.BaseURL+req.Spec().Procedure, wire.ClientOptions()...)
	return routing.Forward(ctx, to, req.Msg, runner.CallUnary, routing.Unrepeatable)
}

func scope(ctx context.Context, project bool) string {
	if project {
		return records.Project(auth.Caller(ctx).Agent.GetProject())
	}
	return records.Agent(auth.Caller(ctx).Subject)
}

// PutRecord implements ToolServiceHandler.
func (s *Service) PutRecord(ctx context.Context, req *connect.Request[skerryv1.PutRecordRequest]) (*connect.Response[skerryv1.PutRecordResponse], error) {
	m := req.Msg
	r := &raftlogv1.Record{Scope: scope(ctx, m.Project), Kind: m.Kind, Name: m.Name, Value: m.Value}
	if m.ExpiresS > 0 {
		r.Expires = timestamppb.New(s.Records.Store.Now().Add(time.Duration(m.ExpiresS) * time.Second))
	}
	version, err := s.Records.Put(ctx, r, m.IfVersion)
	return connect.NewResponse(&skerryv1.PutRecordResponse{Version: version}), err
}

// ListRecords implements ToolServiceHandler.
func (s *Service) ListRecords(ctx context.Context, req *connect.Request[skerryv1.ListRecordsRequest]) (*connect.Response[skerryv1.ListRecordsResponse], error) {
	out := &skerryv1.ListRecordsResponse{}
	for _, r := range s.Records.List(scope(ctx, req.Msg.Project), req.Msg.Kind, req.Msg.Name) {
		out.Records = append(out.Records, &skerryv1.Record{Name: r.Name, Value: r.Value, Agent: r.Agent, Version: uint64(r.Version), Created: r.Created, Updated: r.Updated})
	}
	return connect.NewResponse(out), nil
}

// PostNotice implements ToolServiceHandler.
func (s *Service) PostNotice(ctx context.Context, req *connect.Request[skerryv1.PostNoticeRequest]) (*connect.Response[skerryv1.PostNoticeResponse], error) {
	e := &raftlogv1.InboxEntry{Agent: auth.Caller(ctx).Subject, Kind: input.Clip(req.Msg.Kind, 64), Id: input.Clip(req.Msg.Id, 128), Text: input.Clip(req.Msg.Text, 16000)}
	if req.Msg.TopLevel {
		e.Agent, e.Id = s.Records.Store.Read().Root(e.Agent), cmp.Or(e.Id, e.Agent)
	}
	return connect.NewResponse(&skerryv1.PostNoticeResponse{}), s.post(ctx, e)
}

func (s *Service) post(ctx context.Context, e *raftlogv1.InboxEntry) error {
	if err := s.Records.Quota.MakeRoom(auth.Caller(ctx), e); err != nil {
		return err
	}
	return statestore.PostNotice(ctx, s.Records.Store, e)
}
