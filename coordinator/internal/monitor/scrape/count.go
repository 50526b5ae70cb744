package scrape

import (
	"fmt"
	"slices"
	"strconv"

	dto "github.com/prometheus/client_model/go"
)

// maxCount keeps one pilot from making a seat's sums infinite.
const maxCount = 1e18

// count is one counter or histogram.
type count struct {
	name, help string
	kind       dto.MetricType
	labels     []*dto.LabelPair
	bounds     []float64
	// values has a counter's value, or a histogram's sum, count and buckets.
	values []float64
}

func countOf(family *dto.MetricFamily, m *dto.Metric) (count, error) {
	c := count{name: family.GetName(), help: family.GetHelp(), kind: family.GetType(), labels: m.GetLabel(), values: []float64{m.GetCounter().GetValue()}}
	if h := m.GetHistogram(); c.kind == dto.MetricType_HISTOGRAM {
		c.values = []float64{h.GetSampleSum(), float64(h.GetSampleCount())}
		for _, bucket := range h.GetBucket() {
			c.bounds = append(c.bounds, bucket.GetUpperBound())
			c.values = append(c.values, float64(bucket.GetCumulativeCount()))
		}
	}
	for _, v := range c.values {
		if inRange := v >= 0 && v <= maxCount; !inRange {
			return c, fmt.Errorf("%s cannot have the value %v", c.name, v)
		}
	}
	return c, nil
}

func (c count) key() string {
	key := []byte(c.name)
	for _, label := range c.labels {
		key = append(key, ' ')
		key = append(key, label.GetName()...)
		key = strconv.AppendQuote(key, label.GetValue())
	}
	return string(key)
}

// addsTo reports whether both have the same type and buckets. Pilots of two versions may differ.
func (c count) addsTo(other count) bool {
	return c.kind == other.kind && slices.Equal(c.bounds, other.bounds)
}

func (c count) zero() count {
	c.values = make([]float64, len(c.values))
	return c
}

func (c count) metric() *dto.Metric {
	if c.kind == dto.MetricType_COUNTER {
		return &dto.Metric{Label: c.labels, Counter: &dto.Counter{Value: new(c.values[0])}}
	}
	h := &dto.Histogram{SampleSum: new(c.values[0]), SampleCount: new(uint64(c.values[1]))}
	for i, bound := range c.bounds {
		h.Bucket = append(h.Bucket, &dto.Bucket{UpperBound: new(bound), CumulativeCount: new(uint64(c.values[2+i]))})
	}
	return &dto.Metric{Label: c.labels, Histogram: h}
}
