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

// Collector is the Prometheus collector of a Manager. Only the leader reports pools.
type Collector struct{ *Manager }

// Describe implements prometheus.Collector.
func (Collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{pilotsMetric, waitingMetric, demandMetric, endedMetric, seenMetric, problemMetric} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (d Collector) Collect(out chan<- prometheus.Metric) {
	for _, metric := range d.metrics() {
		out <- metric
	}
}

func (d Collector) metrics() (all []prometheus.Metric) {
	m := d.Manager
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.leading {
		return nil
	}
	view := m.Store.Read()
	for _, pool := range view.Pools() {
		name, o := pool.GetName(), m.observed(pool.GetName())
		gauge := func(desc *prometheus.Desc, value float64, labels ...string) {
			all = append(all, prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, append([]string{name}, labels...)...))
		}
		states := map[string]float64{skerryv1.PilotPending: 0, skerryv1.PilotUp: 0, skerryv1.PilotDown: 0, skerryv1.PilotLeaving: 0}
		for _, p := range view.PilotsOf(name) {
			states[m.stateOf(view, p)]++
		}
		for state, n := range states {
			gauge(pilotsMetric, n, state)
		}
		gauge(waitingMetric, float64(o.waiting))
		gauge(demandMetric, float64(o.demand))
		gauge(seenMetric, float64(max(o.seen.Unix(), 0)))
		gauge(problemMetric, float64(count(o.problem != nil)))
		for reason, n := range o.ends {
			all = append(all, prometheus.MustNewConstMetric(endedMetric, prometheus.CounterValue, float64(n), name, reason))
		}
	}
	return all
}
