package upkeep

import (
	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/cas"
)

type metrics struct {
	collections *prometheus.CounterVec
	seconds     prometheus.Histogram
	removed     prometheus.Counter
	freed       prometheus.Counter
	collected   prometheus.Gauge
	scrubBytes  prometheus.Counter
	damaged     prometheus.Counter
	scrubbed    prometheus.Gauge
	free        prometheus.Gauge
	refused     prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) *metrics {
	const prefix = "skerry_runner_store_"
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: prefix + name, Help: help})
	}
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts{Name: prefix + name, Help: help})
	}
	m := &metrics{
		collections: prometheus.NewCounterVec(prometheus.CounterOpts{Name: prefix + "collections_total", Help: "Garbage collections of the content store, by result: ok or error."}, []string{"result"}),
		seconds: prometheus.NewHistogram(prometheus.HistogramOpts{Name: prefix + "collection_seconds", Help: "Duration of successful garbage collections.",
			Buckets: prometheus.ExponentialBuckets(0.01, 4, 10)}),
		removed:    counter("removed_objects_total", "Objects removed by garbage collection."),
		freed:      counter("freed_bytes_total", "Bytes of pack files removed by garbage collection."),
		collected:  gauge("last_collection_timestamp_seconds", "Start time of the last successful garbage collection."),
		scrubBytes: counter("scrubbed_bytes_total", "Bytes verified by the background scrub (see store.scrub_every)."),
		damaged:    counter("damaged_records_total", "Damaged records found by the background scrub."),
		scrubbed:   gauge("last_scrub_timestamp_seconds", "Start time of the last complete scrub."),
		free:       gauge("disk_free_bytes", "Free space available to the daemon in data_dir."),
		refused:    counter("refused_total", "Writes refused because the disk or the store is full."),
	}
	for _, result := range []string{"ok", "error"} {
		m.collections.WithLabelValues(result)
	}
	reg.MustRegister(m.collections, m.seconds, m.removed, m.freed, m.collected, m.scrubBytes, m.damaged, m.scrubbed, m.free, m.refused)
	return m
}

func (m *metrics) collection(rep cas.GCReport, err error) {
	if err != nil {
		m.collections.WithLabelValues("error").Inc()
		return
	}
	m.collections.WithLabelValues("ok").Inc()
	m.seconds.Observe(rep.Duration.Seconds())
	m.removed.Add(float64(rep.Removed))
	m.freed.Add(float64(rep.BytesFreed))
}
