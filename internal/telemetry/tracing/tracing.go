package tracing

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"skerry.internal/internal/base/envproxy"
	"skerry.internal/internal/telemetry/traceparent"
)

// closeWait is how long a stopping daemon waits for the collector.
const closeWait = 2 * time.Second

// Service identifies a daemon in its spans.
type Service struct{ Name, Instance, Version string }

// Tracer creates spans. A nil Tracer means that tracing is off; only Handler and Close
// may be called on it.
type Tracer struct {
	provider *sdk.TracerProvider
	tracer   trace.Tracer
}

// New returns nil if endpoint is empty. Spans are sent in the background, and dropped
// if the collector is too slow.
func New(ctx context.Context, endpoint string, service Service, logger *slog.Logger) (*Tracer, error) {
	if endpoint == "" {
		return nil, nil
	}
	const path = "/v1/traces"
	url := strings.TrimSuffix(strings.TrimSuffix(endpoint, "/"), path) + path
	exporter, err := otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(url), otlptracehttp.WithProxy(envproxy.Default))
	if err != nil {
		return nil, fmt.Errorf("tracing.endpoint: %w", err)
	}
	provider := sdk.NewTracerProvider(sdk.WithBatcher(loggedExporter{exporter, logger}), sdk.WithResource(resource.NewSchemaless(
		attribute.String("service.name", service.Name), attribute.String("service.instance.id", service.Instance), attribute.String("service.version", service.Version))))
	return &Tracer{provider, provider.Tracer("skerry")}, nil
}

// loggedExporter reports failures to the daemon's log instead of the library's global handler.
type loggedExporter struct {
	sdk.SpanExporter
	logger *slog.Logger
}

// ExportSpans implements sdk.SpanExporter.
func (e loggedExporter) ExportSpans(ctx context.Context, spans []sdk.ReadOnlySpan) error {
	if err := e.SpanExporter.ExportSpans(ctx, spans); err != nil {
		e.logger.WarnContext(ctx, "spans not exported", "spans", len(spans), "error", err)
	}
	return nil
}

// Close sends the remaining spans.
func (t *Tracer) Close() {
	if t != nil {
		ctx, cancel := context.WithTimeout(context.Background(), closeWait)
		defer cancel()
		_ = t.provider.Shutdown(ctx) // the exporter has logged it
	}
}

// Handler makes a request's traceparent header the parent of its spans.
func (t *Tracer) Handler(next http.Handler) http.Handler {
	if t == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(traceparent.With(r.Context(), r.Header.Get(traceparent.Header))))
	})
}

// Span is a span that has not ended.
type Span struct{ span trace.Span }

// Start begins a span below the traceparent of ctx, and returns a context for its children.
func (t *Tracer) Start(ctx context.Context, name string, at time.Time) (context.Context, Span) {
	return t.start(ctx, name, trace.WithTimestamp(at))
}

// StartCall is Start for a call that is being served.
func (t *Tracer) StartCall(ctx context.Context, name string) (context.Context, Span) {
	return t.start(ctx, name, trace.WithSpanKind(trace.SpanKindServer))
}

func (t *Tracer) start(ctx context.Context, name string, option trace.SpanStartOption) (context.Context, Span) {
	const header = "traceparent"
	carrier := propagation.MapCarrier{header: traceparent.Of(ctx)}
	own, span := t.tracer.Start(propagation.TraceContext{}.Extract(ctx, carrier), name, option)
	propagation.TraceContext{}.Inject(own, carrier)
	return traceparent.With(ctx, carrier[header]), Span{span}
}

// Set adds an attribute, unless it is empty. Pass only names and ids, never a user's text.
func (s Span) Set(key, value string) {
	if value != "" {
		s.span.SetAttributes(attribute.String(key, value))
	}
}

// End ends the span. A failure, if not empty, is a fixed word such as an error's reason.
func (s Span) End(at time.Time, failure string) {
	if failure != "" {
		s.span.SetStatus(codes.Error, failure)
	}
	s.span.End(trace.WithTimestamp(at))
}
