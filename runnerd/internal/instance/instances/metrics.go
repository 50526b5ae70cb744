package instances

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/telemetry/waitreason"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instancestate"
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
	if reg != nil {
		reg.MustRegister(waitreason.OnRunner(waitreason.Instance, func() []waitreason.Reason { return waitReasons(m) }))
	}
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

// waitReasons returns a reason for each starting instance. One whose main process is submitted counts as that command.
func waitReasons(m *Manager) (reasons []waitreason.Reason) {
	starting := func(r *instancestate.Record) bool {
		return r.Is(skerryv1.InstanceStarting) && r.Status.MainExecution == ""
	}
	for _, x := range m.where(starting) {
		reasons = append(reasons, waitReason(m, x.Record()))
	}
	return reasons
}

func waitReason(m *Manager, r *instancestate.Record) waitreason.Reason {
	if lease := r.Lease(); lease != "" && r.Preparing && m.cfg.Launcher.WaitingFor(lease) != "" {
		return waitreason.Devices
	}
	switch r.Status.Detail {
	case pullingDetail:
		return waitreason.Image
	case clientFilesDetail:
		return waitreason.ClientFiles
	case workspaceDetail:
		return waitreason.Workspace
	}
	return waitreason.Starting
}
