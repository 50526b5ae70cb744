package gateway

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/internal/telemetry/panics"
	"skerry.internal/proto/problem"
)

// Observer is the outermost interceptor. It gives errors their wire form, counts and
// times calls, and logs causes that callers do not see.
type Observer struct {
	Logger    *slog.Logger
	Durations *prometheus.HistogramVec
	// Failed comes from NewFailedCalls.
	Failed  *prometheus.CounterVec
	Panics  prometheus.Counter
	Refused *prometheus.CounterVec
	// OnRefusal sees each call that is refused before it reaches a handler.
	OnRefusal func(*http.Request, *problem.Error)
}

// WrapUnary implements connect.Interceptor.
func (o *Observer) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		start := time.Now()
		res, err := next(ctx, req)
		return res, o.end(ctx, req.Spec(), start, err)
	}
}

// WrapStreamingHandler implements connect.Interceptor.
func (o *Observer) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		start := time.Now()
		return o.end(ctx, conn.Spec(), start, next(ctx, conn))
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (o *Observer) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (o *Observer) end(ctx context.Context, spec connect.Spec, start time.Time, err error) error {
	code := "ok"
	err = worded(ctx, spec.Procedure, auth.WithCause(ctx, err))
	wire := problem.Connect(err)
	if err != nil {
		result := resultOf(ctx, wire)
		code = result.String()
		o.log(ctx, spec.Procedure, connect.CodeOf(wire).String(), err)
		if isFailure(result, wire) {
			o.Failed.WithLabelValues(MethodLabel(spec.Procedure), code).Inc()
		}
	}
	o.Durations.WithLabelValues(MethodLabel(spec.Procedure), code).Observe(time.Since(start).Seconds())
	return wire
}

// log tells the cause, which problem.Connect keeps from the caller.
func (o *Observer) log(ctx context.Context, procedure, code string, err error) {
	log := o.Logger.DebugContext
	if code == connect.CodeInternal.String() {
		log = o.Logger.ErrorContext
	}
	id := auth.Caller(ctx)
	args := []any{"call", procedure, "code", code, "subject", id.Subject, "error", err}
	if e := (*problem.Error)(nil); errors.As(err, &e) && e.Cause != nil {
		args = append(args, "cause", e.Cause)
	}
	log(ctx, "call failed", args...)
}

// MethodLabel is "ExecutionService/RunShell".
func MethodLabel(procedure string) string {
	return strings.TrimPrefix(strings.TrimPrefix(procedure, "/skerry.v1."), "/skerry.backup.v1.")
}

// Recovered answers a call whose handler panicked; the daemon goes on.
func (o *Observer) Recovered(_ context.Context, spec connect.Spec, _ http.Header, value any) error {
	o.Panics.Inc()
	panics.Report(o.Logger, spec.Procedure, value)
	return problem.New(connect.CodeInternal, problem.Internal, "see the coordinator's log for the cause", "internal error")
}

// Refuser writes errors of calls that don't reach a handler.
func (o *Observer) Refuser() rpcerr.Writer {
	writer := connect.NewErrorWriter()
	return func(w http.ResponseWriter, r *http.Request, e *problem.Error) {
		o.OnRefusal(r, e)
		o.Refused.WithLabelValues(strings.ToLower(e.Reason)).Inc()
		if err := writer.Write(w, r, problem.Connect(e)); err != nil {
			o.Logger.DebugContext(r.Context(), "answer refusal", "error", err)
		}
	}
}
