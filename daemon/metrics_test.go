package daemon

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"skerry.internal/internal/telemetry/panics"
)

func TestRegistryTellsWhatWasBuilt(t *testing.T) {
	w := httptest.NewRecorder()
	promhttp.HandlerFor(NewRegistry("runnerd", "1.2.3"), promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, want := range []string{`skerry_build_info{daemon="runnerd",goversion="go`, `version="1.2.3"} 1`, "process_start_time_seconds ", "go_goroutines "} {
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("no %q in the metrics", want)
		}
	}
}

type faultyCollector struct{}

func (faultyCollector) Describe(chan<- *prometheus.Desc) {}
func (faultyCollector) Collect(chan<- prometheus.Metric) { panic("broken") }

func TestCollectorPanicIsCounted(t *testing.T) {
	r := NewRegistry("runnerd", "1.2.3")
	r.MustRegister(faultyCollector{})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- ServeMetrics(ctx, ln, r, http.NotFoundHandler()) }()
	defer func() { cancel(); <-ended }()
	for range 2 {
		before := panics.Total()
		want := fmt.Sprintf("skerry_recovered_panics_total %d\n", before)
		res, err := http.Get("http://" + ln.Addr().String() + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if !strings.Contains(string(body), want) || panics.Total() != before+1 {
			t.Errorf("counted %d panics; want %q in %.300s", panics.Total()-before, want, body)
		}
	}
}
