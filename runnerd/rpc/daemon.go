package rpc

import (
	"context"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// daemonCalls is DaemonControlService.
type daemonCalls func(context.Context, *skerryv1.ReportDaemonRequest) *skerryv1.ReportDaemonResponse

// ReportDaemon implements DaemonControlService.
func (report daemonCalls) ReportDaemon(ctx context.Context, req *connect.Request[skerryv1.ReportDaemonRequest]) (*connect.Response[skerryv1.ReportDaemonResponse], error) {
	return connect.NewResponse(report(ctx, req.Msg)), nil
}
