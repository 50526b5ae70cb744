// Package exposition serves a daemon's metrics in Prometheus' text format.
package exposition

import (
	"bytes"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"

	"skerry.internal/internal/telemetry/panics"
)

// Paths on a runner's link. Runners before API level 7 do not have them.
const (
	// CurrentPath has the metrics now.
	CurrentPath = "/metrics"
	// PreviousPath has the last response of CurrentPath, or nothing. A new leader
	// learns from it what its predecessor has counted.
	PreviousPath = "/metrics/previous"
)

// Gatherer reports the panics of collectors, which a registry turns into errors.
type Gatherer struct{ prometheus.Gatherer }

// Gather returns the other metrics after a panic, because the count of panics is one of them.
func (g Gatherer) Gather() ([]*dto.MetricFamily, error) {
	families, err := g.Gatherer.Gather()
	if err != nil {
		if value, stack, ok := strings.Cut(err.Error(), "\nstack trace="); ok {
			panics.ReportText(nil, "collecting metrics", value, stack)
			return families, nil
		}
	}
	return families, err
}

// Of returns what was registered with r, or no metrics if r cannot be read.
func Of(r prometheus.Registerer) prometheus.Gatherer {
	if g, ok := r.(prometheus.Gatherer); ok {
		return Gatherer{g}
	}
	return prometheus.Gatherers{}
}

// OnLink serves CurrentPath and PreviousPath, and passes other requests to next.
func OnLink(g prometheus.Gatherer, next http.Handler) http.Handler {
	var previous atomic.Pointer[[]byte]
	previous.Store(new([]byte))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case PreviousPath:
			_, _ = w.Write(*previous.Load())
		case CurrentPath:
			text, err := encode(g)
			if err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
			previous.Store(&text)
			_, _ = w.Write(text)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func encode(g prometheus.Gatherer) ([]byte, error) {
	families, err := g.Gather()
	if err != nil {
		return nil, err
	}
	var text bytes.Buffer
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(&text, family); err != nil {
			return nil, err
		}
	}
	return text.Bytes(), nil
}
