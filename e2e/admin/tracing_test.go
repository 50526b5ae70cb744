package admin

import (
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	otlp "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracev1 "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"skerry.internal/e2e/internal/devtest"
)

//skerry:test quick exempt=restarted: it collects the spans that the daemon's process buffers
func TestOneTraceFromTheCallToTheCommit(t *testing.T) {
	t.Parallel()
	const traceID, callerID = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
	var mu sync.Mutex
	spans, exported := map[string]*tracev1.Span{}, ""
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return // the daemon was killed
		}
		req := &otlp.ExportTraceServiceRequest{}
		if err := proto.Unmarshal(body, req); err != nil || r.URL.Path != "/v1/traces" {
			t.Errorf("%s: %v", r.URL.Path, err)
		}
		mu.Lock()
		defer mu.Unlock()
		exported += string(body)
		for _, resource := range req.ResourceSpans {
			for _, scope := range resource.ScopeSpans {
				for _, span := range scope.Spans {
					if hex.EncodeToString(span.TraceId) == traceID {
						spans[span.Name] = span
					}
				}
			}
		}
	}))
	t.Cleanup(collector.Close)
	d := devtest.New(t, "SKERRY_COORDINATOR_TRACING_ENDPOINT="+collector.URL, "SKERRY_RUNNERD_TRACING_ENDPOINT="+collector.URL, "OTEL_BSP_SCHEDULE_DELAY=50")
	d.Command([]string{"TRACEPARENT=00-" + traceID + "-" + callerID + "-01"}, "sh", "echo confidential >confidential.txt; exit 3")
	const call = "skerry.v1.ExecutionService/RunShell"
	d.Eventually("the spans of both daemons", func() bool { mu.Lock(); defer mu.Unlock(); return spans[call] != nil && spans["execution"] != nil })
	mu.Lock()
	defer mu.Unlock()
	whole := spans["execution"]
	if hex.EncodeToString(spans[call].ParentSpanId) != callerID || string(whole.ParentSpanId) != string(spans[call].SpanId) || whole.Status.GetMessage() != "exited" {
		t.Errorf("call: %v\nexecution: %v", spans[call], whole)
	}
	at := whole.StartTimeUnixNano
	for _, name := range []string{"queue", "launch", "run", "commit"} {
		span := spans[name]
		if string(span.GetParentSpanId()) != string(whole.SpanId) || span.StartTimeUnixNano != at {
			t.Fatalf("%s does not follow the phase before it: %v", name, span)
		}
		at = span.EndTimeUnixNano
	}
	if at != whole.EndTimeUnixNano || at == whole.StartTimeUnixNano {
		t.Error("the phases do not add up to the execution")
	}
	if strings.Contains(exported, "confidential") || strings.Contains(exported, d.Ready.Token) || !strings.Contains(exported, "skerry-runnerd") {
		t.Errorf("exported: %q", exported)
	}
}
