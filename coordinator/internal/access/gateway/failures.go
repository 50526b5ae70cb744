package gateway

import (
	"context"
	"errors"
	"slices"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"skerry.internal/proto/problem"
)

// failureCodes are those for which the caller is not responsible. A caller sets its own deadline,
// and ends a log follow with it.
var failureCodes = []connect.Code{connect.CodeInternal, connect.CodeUnknown, connect.CodeDataLoss, connect.CodeUnavailable}

// NewFailedCalls registers the counter for Observer.Failed.
func NewFailedCalls(metrics promauto.Factory) *prometheus.CounterVec {
	failed := metrics.NewCounterVec(prometheus.CounterOpts{Name: "failed_calls_total",
		Help: "Calls that the cluster failed to serve, by method and code. It leaves out wrong requests, calls that their caller ended, and waits for a pilot."},
		[]string{"method", "code"})
	for _, method := range []string{"ExecutionService/RunShell", "ExecutionService/RunCommand", "InstanceService/StartInstance"} {
		for _, code := range failureCodes {
			failed.WithLabelValues(method, code.String()) // a rate does not see the first event of a series that begins with it
		}
	}
	return failed
}

// resultOf returns the code to count for an error. A write to a caller that has left fails with any
// code, but it was the caller that cancelled.
func resultOf(ctx context.Context, wire error) connect.Code {
	code := connect.CodeOf(wire)
	if slices.Contains(failureCodes, code) && errors.Is(context.Cause(ctx), context.Canceled) {
		return connect.CodeCanceled
	}
	return code
}

func isFailure(code connect.Code, wire error) bool {
	return slices.Contains(failureCodes, code) && problem.Of(wire).GetReason() != problem.WaitingForPilot
}
