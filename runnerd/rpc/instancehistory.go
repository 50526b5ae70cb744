package rpc

import (
	"context"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instances"
)

// instanceHistory implements RunnerHistoryService. instances may be nil.
type instanceHistory struct{ instances *instances.Manager }

// TakeInstanceRecords implements RunnerHistoryService.
func (s instanceHistory) TakeInstanceRecords(_ context.Context, req *connect.Request[skerryv1.TakeInstanceRecordsRequest]) (*connect.Response[skerryv1.TakeInstanceRecordsResponse], error) {
	out := &skerryv1.TakeInstanceRecordsResponse{}
	if s.instances != nil {
		out.Page = s.instances.History.Take(req.Msg.After)
	}
	return connect.NewResponse(out), nil
}
