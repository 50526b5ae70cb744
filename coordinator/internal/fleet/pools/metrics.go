package pools

import (
	"github.com/prometheus/client_golang/prometheus"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func poolMetric(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("skerry_coordinator_pool_"+name, help, append([]string{"pool"}, labels...), nil)
}

var (
	pilotsMetric  = poolMetric("pilots", "Pilots by state: pending, up, down, leaving.", "state")
	waitingMetric = poolMetric("waiting", "Commands that wait for a pilot.")
	demandMetric  = poolMetric("demand", "Pilots needed besides those that are up.")
	endedMetric   = poolMetric("pilots_ended_total", "Pilots that have ended, by reason.", "reason")
	seenMetric    = poolMetric("provisioner_seen_timestamp_seconds", "Time of the provisioner's last call to this leader; 0 if there was none.")
	problemMetric = poolMetric("problem", "1 while the provisioner cannot submit or observe jobs.")
)

// Collector returns the metrics of pools. Only the leader reports them.
func (m *Manager) Collector() prometheus.Collector { return collector{m.fleet} }

type collector struct{ fleet *fleet }

// Describe implements prometheus.Collector.
func (collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{pilotsMetric, waitingMetric, demandMetric, endedMetric, seenMetric, problemMetric} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	for _, metric := range c.fleet.metrics() {
		out <- metric
	}
}

func (f *fleet) metrics() (all []prometheus.Metric) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.leading {
		return nil
	}
	view := f.store.Read()
	for _, pool := range view.Pools() {
		name, o := pool.GetName(), f.observed(pool.GetName())
		gauge := func(desc *prometheus.Desc, value float64, labels ...string) {
			all = append(all, prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, append([]string{name}, labels...)...))
		}
		states := map[string]float64{skerryv1.PilotPending: 0, skerryv1.PilotUp: 0, skerryv1.PilotDown: 0, skerryv1.PilotLeaving: 0}
		for _, p := range view.PilotsOf(name) {
			states[f.stateOf(view, p)]++
		}
		for state, n := range states {
			gauge(pilotsMetric, n, state)
		}
		gauge(waitingMetric, float64(o.waiting))
		demand := float64(o.demand)
		for _, nodes := range o.gangDemand {
			demand += float64(nodes)
		}
		gauge(demandMetric, demand)
		gauge(seenMetric, float64(max(o.seen.Unix(), 0)))
		gauge(problemMetric, float64(count(o.obstacle(view) != nil)))
		for reason, n := range o.ends {
			all = append(all, prometheus.MustNewConstMetric(endedMetric, prometheus.CounterValue, float64(n), name, reason))
		}
	}
	return all
}
