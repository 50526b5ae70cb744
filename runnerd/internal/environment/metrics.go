package environment

import (
	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/envmgr"
)

// countChanges returns a function that adds a finished change to the metrics.
func countChanges(reg prometheus.Registerer, managers []envmgr.Manager) func(envmgr.Revision) {
	changes := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "skerry_runner_environment_changes_total",
		Help: "Finished environment changes. The state is ready, failed or cancelled."}, []string{"manager", "operation", "state"})
	took := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "skerry_runner_environment_change_seconds",
		Help: "Duration of an environment change, excluding time in the queue.", Buckets: prometheus.ExponentialBuckets(0.5, 3, 10)})
	reg.MustRegister(changes, took)
	for _, m := range managers { // increase() misses the first event of a series that begins with it
		for _, op := range []envmgr.Operation{envmgr.OpCreate, envmgr.OpInstall, envmgr.OpRebuild} {
			changes.WithLabelValues(m.Name(), string(op), "ready")
			changes.WithLabelValues(m.Name(), string(op), "failed")
		}
	}
	return func(rev envmgr.Revision) {
		changes.WithLabelValues(rev.Manager, string(rev.Operation), string(rev.State)).Inc()
		if !rev.Started.IsZero() {
			took.Observe(rev.Ended.Sub(rev.Started).Seconds())
		}
	}
}
