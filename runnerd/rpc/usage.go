package rpc

import (
	"context"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/instance/instances"
)

// usageCalls is UsageControlService.
type usageCalls struct {
	devices     *devices.Devices
	queries     *execution.Queries
	instances   *instances.Manager // may be nil
	storageOnly bool
}

// ReportUsage implements UsageControlService.
func (s usageCalls) ReportUsage(ctx context.Context, req *connect.Request[skerryv1.ReportUsageRequest]) (*connect.Response[skerryv1.ReportUsageResponse], error) {
	res, err := s.queries.ReportUsage(ctx, req.Msg.GetCursor())
	if err == nil && s.instances != nil {
		s.instances.ReportUsage(ctx, req.Msg.GetCursor(), res)
		err = s.devices.ReportInstanceUsage(ctx, req.Msg.GetCursor(), res)
	}
	if err == nil && s.storageOnly {
		res.Rows = nil // the pilots have reported them
	}
	return connect.NewResponse(res), err
}
