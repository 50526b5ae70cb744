package workspace

import (
	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/cas"
)

type metrics struct {
	commits     prometheus.Histogram
	mismatches  prometheus.Counter
	incremental prometheus.Counter
	fullWalks   *prometheus.CounterVec
}

func newMetrics(reg prometheus.Registerer, store *cas.Store) *metrics {
	m := &metrics{commits: prometheus.NewHistogram(prometheus.HistogramOpts{
		Name:    "skerry_runner_commit_seconds",
		Help:    "Time to snapshot a workspace and make the snapshot durable as its head.",
		Buckets: prometheus.ExponentialBuckets(0.0005, 2.5, 12),
	}), mismatches: prometheus.NewCounter(prometheus.CounterOpts{
		Name: "skerry_runner_cache_mismatches_total",
		Help: "Files whose content changed although their timestamps did not, found by spot checks.",
	}), incremental: prometheus.NewCounter(prometheus.CounterOpts{
		Name: "skerry_runner_incremental_snapshots_total",
		Help: "Snapshots that examined only the directories that changed.",
	}), fullWalks: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "skerry_runner_full_walks_total",
		Help: "Snapshots that examined the whole workspace, by reason.",
	}, []string{"reason"})}
	m.fullWalks.WithLabelValues(string(cas.WalkStart))
	audits := prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "skerry_runner_tracker_audits_total",
		Help: "Background comparisons of a workspace with what change tracking knows of it.",
	}, func() float64 { finished, _ := store.Audits(); return float64(finished) })
	misses := prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "skerry_runner_tracker_misses_total",
		Help: "Audits that found a change that the kernel had not reported.",
	}, func() float64 { _, missed := store.Audits(); return float64(missed) })
	reg.MustRegister(m.commits, m.mismatches, m.incremental, m.fullWalks, audits, misses)
	return m
}

func (m *metrics) observe(shot cas.SnapshotResult) {
	m.mismatches.Add(float64(shot.CacheMismatches))
	if shot.FullWalk == "" {
		m.incremental.Inc()
	} else {
		m.fullWalks.WithLabelValues(string(shot.FullWalk)).Inc()
	}
}
