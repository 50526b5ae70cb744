package runnerd

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// admitPatience is how long one coordinator gets to admit a lease. skerry-lease then asks again.
const admitPatience = 10 * time.Second

// admitLease hides errors that can have the coordinator's address.
func (w *relayWay) admitLease(ctx context.Context, req *skerryv1.AdmitLeaseRequest) error {
	ctx, cancel := context.WithTimeout(ctx, admitPatience)
	defer cancel()
	to, err := w.way()
	if err == nil {
		_, err = skerryv1connect.NewLeaseServiceClient(to.Client, to.URL).AdmitLease(ctx, connect.NewRequest(req))
	}
	if reason := problem.Of(err).GetReason(); err == nil || reason == problem.PermissionDenied || reason == problem.QuotaExceeded || reason == problem.DeletionPending {
		return err
	}
	return problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "", "no coordinator responds to the runner").Retry()
}
