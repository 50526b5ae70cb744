package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"skerry.internal/internal/telemetry/panics"
)

const (
	headerTimeout = 5 * time.Second
	writeTimeout  = 30 * time.Second
	stopGrace     = 2 * time.Second
)

// NewRegistry has what all daemons tell: the process, the Go runtime and what was
// built.
func NewRegistry(daemon, version string) *prometheus.Registry {
	r := prometheus.NewRegistry()
	built := prometheus.NewGauge(prometheus.GaugeOpts{Name: "skerry_build_info", Help: "1, with the daemon and its version as labels.",
		ConstLabels: prometheus.Labels{"daemon": daemon, "version": version, "goversion": runtime.Version()}})
	built.Set(1)
	recovered := prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "skerry_recovered_panics_total", Help: "Panics that the daemon or a tool worker survived. The log has the stack of each."},
		func() float64 { return float64(panics.Total()) })
	r.MustRegister(built, recovered, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}

// ServeMetrics answers /metrics from gatherer, and everything else by health,
// on ln until ctx ends. It owns ln. Nothing there needs a token.
func ServeMetrics(ctx context.Context, ln net.Listener, gatherer prometheus.Gatherer, health http.Handler) error {
	mux := http.NewServeMux()
	mux.Handle("/metrics", promhttp.HandlerFor(reportingGatherer{gatherer}, promhttp.HandlerOpts{MaxRequestsInFlight: 4}))
	mux.Handle("/", health)
	server := &http.Server{Handler: panics.Handler(nil, mux), ReadHeaderTimeout: headerTimeout, WriteTimeout: writeTimeout}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(ln) }()
	select {
	case err := <-ended:
		return fmt.Errorf("serve metrics: %w", err)
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopGrace)
	defer cancel()
	if err := server.Shutdown(grace); err != nil {
		_ = server.Close()
	}
	if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve metrics: %w", err)
	}
	return nil
}

// reportingGatherer reports the panics of collectors, which the registry turns into errors.
type reportingGatherer struct{ prometheus.Gatherer }

// Gather returns the other metrics after a panic, because the count of panics is one of them.
func (g reportingGatherer) Gather() ([]*dto.MetricFamily, error) {
	families, err := g.Gatherer.Gather()
	if err != nil {
		if value, stack, ok := strings.Cut(err.Error(), "\nstack trace="); ok {
			panics.ReportText(nil, "collecting metrics", value, stack)
			return families, nil
		}
	}
	return families, err
}

// Health answers /healthz always and /readyz by ready.
func Health(ready func() bool) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("ok\n")) })
	mux.HandleFunc("/readyz", func(w http.ResponseWriter, _ *http.Request) {
		if !ready() {
			http.Error(w, "not ready", http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write([]byte("ready\n"))
	})
	return mux
}
