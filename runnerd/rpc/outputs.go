package rpc

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/outputs"
	"skerry.internal/sandbox/supervisor"
)

type outputCalls struct {
	outputs *outputs.Store
	queries *execution.Queries
	logs    *execution.Logs
	newID   func(ids.Kind) string
}

// SaveOutput implements OutputService.
func (s outputCalls) SaveOutput(_ context.Context, req *connect.Request[skerryv1.SaveOutputRequest]) (*connect.Response[skerryv1.SaveOutputResponse], error) {
	ref := s.newID(ids.Output)
	return answer(&skerryv1.SaveOutputResponse{Ref: ref}, s.outputs.Save(req.Header().Get(skerryv1.HeaderAgent), ref, req.Msg.Text))
}

// ReadOutput implements OutputService.
func (s outputCalls) ReadOutput(ctx context.Context, req *connect.Request[skerryv1.ReadOutputRequest]) (*connect.Response[skerryv1.ReadOutputResponse], error) {
	return answer(s.read(ctx, req.Header().Get(skerryv1.HeaderAgent), req.Msg))
}

// read resolves a ref to the agent's execution with the same ID, or to a saved output.
func (s outputCalls) read(ctx context.Context, agent string, req *skerryv1.ReadOutputRequest) (*skerryv1.ReadOutputResponse, error) {
	if id, err := ids.Parse(ids.Output, req.Ref); err == nil {
		e, err := s.queries.Get(ctx, agent, id.As(ids.Execution).String())
		if err == nil {
			return s.outputs.ReadLog(ctx, func(cursor uint64) (supervisor.LogPage, error) { return s.logs.Read(e, cursor, maxLogPage) }, req)
		}
		if p := problem.Of(err); p == nil || p.Reason != problem.NotFound {
			return nil, err
		}
	}
	return s.outputs.Read(agent, req)
}
