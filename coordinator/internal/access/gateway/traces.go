package gateway

import (
	"cmp"
	"context"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/internal/api/origin"
	"skerry.internal/internal/telemetry/tracing"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Traces is the interceptor that gives each call of an agent or admin a span.
type Traces struct{ Tracer *tracing.Tracer }

// WrapUnary implements connect.Interceptor.
func (t Traces) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	if t.Tracer == nil {
		return next
	}
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		ctx, end := t.start(ctx, req.Spec().Procedure)
		res, err := next(ctx, req)
		end(err)
		return res, err
	}
}

// WrapStreamingHandler implements connect.Interceptor.
func (t Traces) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	if t.Tracer == nil {
		return next
	}
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		ctx, end := t.start(ctx, conn.Spec().Procedure)
		err := next(ctx, conn)
		end(err)
		return err
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (t Traces) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (t Traces) start(ctx context.Context, procedure string) (_ context.Context, end func(error)) {
	if role := rules.For(procedure).GetRole(); role != skerryv1.Role_ROLE_AGENT && role != skerryv1.Role_ROLE_ADMIN {
		return ctx, func(error) {}
	}
	ctx, span := t.Tracer.StartCall(ctx, strings.TrimPrefix(procedure, "/"))
	id := auth.Caller(ctx)
	span.Set("skerry.agent", id.Subject)
	span.Set("skerry.project", id.Agent.GetProject())
	span.Set("skerry.via", origin.Of(ctx).Via)
	return ctx, func(err error) {
		failure := ""
		if err != nil {
			failure = cmp.Or(problem.Of(err).GetReason(), connect.CodeOf(err).String())
		}
		span.End(time.Now(), failure)
	}
}
