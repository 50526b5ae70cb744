package instanceio

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
)

func TestOnlyLongWaitsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		var shown []string
		waits := &WaitLog{Log: slog.New(slog.NewTextHandler(&log, nil)), Subject: "containers",
			Show: func(_ *http.Request, reason string) { shown = append(shown, reason) }}
		away := problem.Connect(problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "retry", "b is away"))
		serve := func(outage time.Duration) {
			handler := waits.Handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				began := time.Now()
				_, _ = Retry(r.Context(), func(bool) (struct{}, error) {
					if time.Since(began) < outage {
						return struct{}{}, away
					}
					return struct{}{}, nil
				})
				time.Sleep(5 * time.Second) // the rest of the request is no wait
			}))
			handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
			synctest.Wait()
		}
		serve(time.Second)
		if len(shown) > 0 || log.Len() > 0 {
			t.Errorf("a short wait was reported: %q %s", shown, &log)
		}
		serve(10 * time.Second)
		serve(10 * time.Second)
		const reason = "waiting for the cluster: b is away"
		if !slices.Equal(shown, []string{reason, reason}) || strings.Count(log.String(), "containers are "+reason) != 1 {
			t.Errorf("the clients saw %q, and the log has:\n%s", shown, &log)
		}
	})
}

func TestAWaitEndsWithItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		var kept *Wait
		waits := &WaitLog{Log: slog.New(slog.NewTextHandler(&log, nil)), Subject: "containers"}
		handler := waits.Handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			kept = WaitOf(r.Context())
			kept.Starting("waiting for devices")
		}))
		handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
		kept.Starting("waiting for devices")
		time.Sleep(time.Hour) // it would be reported
		synctest.Wait()
		if log.Len() > 0 {
			t.Error(log.String())
		}
	})
}
