package imagestore

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	pulls     *prometheus.CounterVec
	seconds   prometheus.Histogram
	bytes     prometheus.Counter
	evictions *prometheus.CounterVec

	borrowedBytes, failedReads prometheus.Counter
}

func newMetrics(reg prometheus.Registerer, s *Store) *metrics {
	const prefix = "skerry_runner_image_"
	m := &metrics{
		pulls: prometheus.NewCounterVec(prometheus.CounterOpts{Name: prefix + "pulls_total", Help: "Pulls from registries, by result: ok or error."}, []string{"result"}),
		seconds: prometheus.NewHistogram(prometheus.HistogramOpts{Name: prefix + "pull_seconds", Help: "Duration of successful pulls, including unpacking.",
			Buckets: prometheus.ExponentialBuckets(0.1, 3, 10)}),
		bytes:     prometheus.NewCounter(prometheus.CounterOpts{Name: prefix + "pulled_bytes_total", Help: "Bytes of layers downloaded from registries."}),
		evictions: prometheus.NewCounterVec(prometheus.CounterOpts{Name: prefix + "evictions_total", Help: "Evictions, by kind: image, or tree for an unpacked layer."}, []string{"kind"}),

		borrowedBytes: prometheus.NewCounter(prometheus.CounterOpts{Name: prefix + "on_demand_bytes_total", Help: "Bytes fetched from other runners for reads of incomplete images, without background copies."}),
		failedReads:   prometheus.NewCounter(prometheus.CounterOpts{Name: prefix + "failed_reads_total", Help: "Reads of images loaded on demand that no runner or registry could serve."}),
	}
	m.pulls.WithLabelValues("ok")
	m.pulls.WithLabelValues("error")
	m.evictions.WithLabelValues("image")
	m.evictions.WithLabelValues("tree")
	gauge := func(name, help string, value func() int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: prefix + name, Help: help}, func() float64 { return float64(value()) })
	}
	if reg != nil {
		reg.MustRegister(m.pulls, m.seconds, m.bytes, m.evictions, m.borrowedBytes, m.failedReads,
			prometheus.NewCounterFunc(prometheus.CounterOpts{Name: prefix + "damaged_trees_total", Help: "Unpacked layers that have lost files, usually to a scratch cleaner."},
				func() float64 { return float64(s.trees.damaged.Load()) }),
			gauge("records", "Stored images, including snapshots.", func() int64 { return int64(len(s.catalog.all())) }),
			gauge("incomplete", "Images that sandboxes load on demand, because they are not copied and unpacked yet.", func() int64 {
				return int64(len(slices.DeleteFunc(s.catalog.all(), func(img *image) bool { return !s.Borrower.Unfinished(img.id) })))
			}),
			gauge("archive_layers", "Layers of stored images that are archives, and so share no files with others.", func() (n int64) {
				for _, img := range s.catalog.all() {
					for _, d := range img.layers {
						if !img.blobs[d].isTree() {
							n++
						}
					}
				}
				return n
			}),
			gauge("cache_bytes", "Size of the unused images and unpacked layers that can be evicted (see images.cache_bytes).", func() int64 { return s.evictor.census().cached() }),
			gauge("unpacked_bytes", "Size of the files in all unpacked layers. Shared content counts once.", func() (sum int64) {
				for _, t := range s.trees.apportioned() {
					sum += t.Size.Bytes
				}
				return sum
			}))
	}
	return m
}

func (m *metrics) pulled(began time.Time, err error) {
	if err != nil {
		m.pulls.WithLabelValues("error").Inc()
		return
	}
	m.pulls.WithLabelValues("ok").Inc()
	m.seconds.Observe(time.Since(began).Seconds())
}
