package runnerd

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/proto/identity"
)

// registerSelf registers what the daemon tells of its own part in the cluster.
func (d *Daemon) registerSelf(reg prometheus.Registerer) {
	reg.MustRegister(identity.ExpiryMetric("runner", d.identity.NotAfter),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_attached", Help: "1 while the runner is connected to a coordinator and can receive work."},
			func() float64 {
				if d.Ready() {
					return 1
				}
				return 0
			}))
}

// storeCollector reads the store's statistics at each scrape.
type storeCollector struct {
	store   *cas.Store
	objects *prometheus.Desc
	bytes   *prometheus.Desc
}

func registerStore(reg prometheus.Registerer, store *cas.Store) {
	reg.MustRegister(storeCollector{store: store,
		objects: prometheus.NewDesc("skerry_runner_store_objects", "Objects in the content store.", nil, nil),
		bytes:   prometheus.NewDesc("skerry_runner_store_bytes", "Disk space used by the content store's pack files.", nil, nil)})
	reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_store_uncompressed_bytes",
		Help: "Bytes in the content store that wait for background compression."}, func() float64 { return float64(store.Uncompressed()) }))
}

// Describe implements prometheus.Collector.
func (c storeCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.objects
	ch <- c.bytes
}

// Collect implements prometheus.Collector.
func (c storeCollector) Collect(ch chan<- prometheus.Metric) {
	stats, err := c.store.Stats(context.Background())
	if err != nil {
		return // a closed store has no figures
	}
	ch <- prometheus.MustNewConstMetric(c.objects, prometheus.GaugeValue, float64(stats.Objects))
	ch <- prometheus.MustNewConstMetric(c.bytes, prometheus.GaugeValue, float64(stats.PackBytes))
}

// environmentMetrics gives what counts changes of environments.
func environmentMetrics(reg prometheus.Registerer, managers []envmgr.Manager) func(envmgr.Revision) {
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
