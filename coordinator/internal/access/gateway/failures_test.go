package gateway

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"skerry.internal/proto/problem"
)

func TestOnlyTheClustersFailuresCount(t *testing.T) {
	ended := func(cause error) context.Context {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(cause)
		return ctx
	}
	refusal := func(code connect.Code, reason string) error { return problem.New(code, reason, "remedy", "message") }
	for name, c := range map[string]struct {
		ctx    context.Context //nolint:containedctx // a test's input
		err    error
		code   string
		failed float64
	}{
		"success":           {t.Context(), nil, "ok", 0},
		"cancelled follow":  {ended(nil), context.Canceled, "canceled", 0},
		"write after that":  {ended(nil), connect.NewError(connect.CodeUnknown, errors.New("broken pipe")), "canceled", 0},
		"caller's deadline": {ended(context.DeadlineExceeded), context.DeadlineExceeded, "deadline_exceeded", 0},
		"wrong request":     {t.Context(), refusal(connect.CodeNotFound, problem.NotFound), "not_found", 0},
		"wait for a pilot":  {t.Context(), refusal(connect.CodeUnavailable, problem.WaitingForPilot), "unavailable", 0},
		"runner down":       {t.Context(), refusal(connect.CodeUnavailable, problem.RunnerUnreachable), "unavailable", 1},
		"failover":          {ended(refusal(connect.CodeUnavailable, problem.NotLeader)), context.Canceled, "unavailable", 1},
		"bug":               {t.Context(), errors.New("bug"), "internal", 1},
	} {
		o := &Observer{Logger: slog.New(slog.DiscardHandler), Failed: NewFailedCalls(promauto.With(nil)),
			Durations: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "durations"}, []string{"method", "code"})}
		_ = o.end(c.ctx, connect.Spec{Procedure: "/skerry.v1.S/M"}, time.Now(), c.err)
		if !o.Durations.DeleteLabelValues("S/M", c.code) {
			t.Errorf("%s is not counted as %s", name, c.code)
		}
		if got := testutil.ToFloat64(o.Failed.WithLabelValues("S/M", c.code)); got != c.failed {
			t.Errorf("%s counts as %v failures", name, got)
		}
	}
}
