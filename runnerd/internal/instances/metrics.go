package instances

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instancestate"
)

type metrics struct {
	starts prometheus.Histogram
	stops  *prometheus.CounterVec
}

func newMetrics(reg prometheus.Registerer, m *Manager) metrics {
	f := promauto.With(reg)
	for _, state := range []string{skerryv1.InstanceStarting, skerryv1.InstanceRunning, skerryv1.InstancePaused, skerryv1.InstanceStopped, skerryv1.InstanceFailed} {
		f.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_instances", Help: "Instances, by state.", ConstLabels: prometheus.Labels{"state": state}},
			func() float64 {
				return float64(len(m.where(func(r *instancestate.Record) bool { return r.Is(state) })))
			})
	}
	f.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_instance_disk_bytes", Help: "Size of the instances' writable layers when they were last measured."},
		func() (sum float64) {
			m.where(func(r *instancestate.Record) bool { sum += float64(r.Status.DiskBytes); return false })
			return sum
		})
	f.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_instances_limit", Help: "Maximum number of starting, running and paused instances (instances.max)."},
		func() float64 { return float64(m.cfg.Limits().Max) })
	out := metrics{
		starts: f.NewHistogram(prometheus.HistogramOpts{Name: "skerry_runner_instance_start_seconds", Help: "Time until an instance runs, including the pull of its image.",
			Buckets: prometheus.ExponentialBuckets(0.005, 3, 11)}),
		stops: f.NewCounterVec(prometheus.CounterOpts{Name: "skerry_runner_instance_stops_total", Help: "Instances that stopped, by cause."}, []string{"cause"}),
	}
	for _, cause := range ending.Causes() {
		out.stops.WithLabelValues(cause)
	}
	return out
}
