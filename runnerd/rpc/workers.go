package rpc

import (
	"context"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/tools/toolhost"
	"skerry.internal/runnerd/workspace"
)

// workerCalls is the runner's part of ToolService.
type workerCalls struct {
	workers    *toolhost.Host
	workspaces *workspace.Manager
}

func (s workerCalls) callWorker(ctx context.Context, req *connect.Request[skerryv1.CallWorkerRequest]) (*connect.Response[skerryv1.CallWorkerResponse], error) {
	w, err := workspaceOf(ctx, s.workspaces, req.Header())
	if err != nil {
		return nil, err
	}
	res, err := s.workers.Call(ctx, toolhost.Key{Workspace: w.ID, Worker: req.Msg.Worker, UID: w.UID, GID: w.GID}, req.Msg)
	return connect.NewResponse(res), err
}
