package rpc

import (
	"context"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/toolhost"
)

func (s *Services) callWorker(ctx context.Context, req *connect.Request[skerryv1.CallWorkerRequest]) (*connect.Response[skerryv1.CallWorkerResponse], error) {
	w, err := s.workspaceOf(ctx, req.Header())
	if err != nil {
		return nil, err
	}
	res, err := s.cfg.Workers.Call(ctx, toolhost.Key{Workspace: w.ID, Worker: req.Msg.Worker, UID: w.UID, GID: w.GID}, req.Msg)
	return connect.NewResponse(res), err
}
