package toolhost

import (
	"bytes"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/telemetry/panics"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestWorkerPanicIsLoggedAndCounted(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(toolspec.PanicHeader, `"broken\nmain.faulty()`+strings.Repeat("x", 1<<20)+`"`)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusInternalServerError)
		_, _ = w.Write([]byte(`{"code": "internal"}`))
	}))
	defer server.Close()
	w := &worker{http: server.Client(), calls: connect.NewClient[skerryv1.CallWorkerRequest, skerryv1.CallWorkerResponse](server.Client(), server.URL+"/tools/Call")}
	var log bytes.Buffer
	before := panics.Total()
	_, err := w.call(t.Context(), slog.New(slog.NewTextHandler(&log, nil)), &skerryv1.CallWorkerRequest{Tool: "web_fetch"})
	if p := problem.Of(err); p == nil || p.Reason != problem.Internal || strings.Contains(err.Error(), "faulty") {
		t.Errorf("the caller got %v", err)
	}
	if panics.Total() != before+1 || !strings.Contains(log.String(), `where="tool web_fetch" panic=broken stack=main.faulty()`) || log.Len() > 17<<10 {
		t.Errorf("counted %d, logged %d bytes: %.200s", panics.Total()-before, log.Len(), &log)
	}
}
