package execution

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/telemetry/traceparent"
	"skerry.internal/internal/telemetry/tracing"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
)

// SetTracer turns tracing on, unless t is nil. Call it before Recover.
func (e *Engine) SetTracer(t *tracing.Tracer) { e.tracer = t }

// trace emits the spans of an execution that has ended. They derive from its recorded
// times, so they cost the launch nothing and survive a restart of the daemon.
func (e *Engine) trace(x *live.Execution, r *skerryv1.Execution, launching time.Time) {
	if e.tracer == nil || x.Launch.Trace == "" {
		return
	}
	at, end := r.GetTimes().GetAccepted().AsTime(), e.cfg.Now()
	ctx, whole := e.tracer.Start(traceparent.With(e.ctx, x.Launch.Trace), "execution", at)
	phase := func(name string, until *timestamppb.Timestamp) {
		_, span := e.tracer.Start(ctx, name, at)
		if until.AsTime().After(at) {
			at = until.AsTime()
		}
		span.End(at, "")
	}
	switch started := r.GetTimes().GetStarted(); {
	case started == nil:
		phase("queue", r.GetTimes().GetEnded())
	case launching.IsZero(): // an earlier daemon launched it
		phase("queue", started)
		phase("run", r.GetTimes().GetEnded())
	default:
		phase("queue", timestamppb.New(launching))
		phase("launch", started)
		phase("run", r.GetTimes().GetEnded())
	}
	phase("commit", timestamppb.New(end))
	whole.Set("skerry.execution", r.GetId())
	whole.Set("skerry.agent", r.GetAgent())
	whole.Set("skerry.workspace", r.GetWorkspace())
	whole.Set("skerry.state", r.GetState())
	failure := ""
	if r.GetState() != skerryv1.StateCompleted {
		failure = r.GetVerdict().GetKind()
	}
	whole.End(at, failure)
}
