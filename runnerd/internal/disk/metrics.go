package disk

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/cas"
)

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
