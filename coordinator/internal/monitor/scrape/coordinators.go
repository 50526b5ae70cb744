package scrape

import (
	"net/http"
	"net/url"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/internal/base/statestore"
)

// Coordinators serves the targets of all coordinators, and the metrics of this one. It needs no leader.
type Coordinators struct {
	Store    statestore.Store
	Gatherer prometheus.Gatherer
	Name     string
	// Lone is set if the coordinator is no member of a cluster, and so may not know its own address.
	Lone bool
}

// ServeTargets handles rules.CoordinatorTargetsPath.
func (s Coordinators) ServeTargets(w http.ResponseWriter, _ *http.Request) {
	if s.Lone {
		writeTargets(w, []target{newTarget(s.Name, rules.CoordinatorMetricsPath)})
		return
	}
	targets := []target{}
	for _, m := range s.Store.Read().Members() {
		endpoint, err := url.Parse(m.GetEndpoint())
		if err != nil || endpoint.Host == "" || m.GetRemoved() != nil {
			continue
		}
		t := newTarget(m.GetName(), rules.CoordinatorMetricsPath)
		t.Targets[0], t.Labels["__scheme__"] = endpoint.Host, endpoint.Scheme
		delete(t.Labels, relayLabel)
		targets = append(targets, t)
	}
	writeTargets(w, targets)
}

// Metrics returns the handler of rules.CoordinatorMetricsPath.
func (s Coordinators) Metrics() http.Handler {
	return promhttp.HandlerFor(prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		families, err := s.Gatherer.Gather()
		return slices.DeleteFunc(families, func(f *dto.MetricFamily) bool { return hasPrefix(f, runnerPrefixes) }), err
	}), promhttp.HandlerOpts{MaxRequestsInFlight: 4})
}
