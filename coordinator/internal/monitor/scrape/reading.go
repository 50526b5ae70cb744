package scrape

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// Limits on the metrics of one runner.
const (
	maxBytes  = 2 << 20
	maxSeries = 20_000
)

// pilotInfo names the pilot of a seat.
const pilotInfo = "skerry_runner_pilot_info"

// Prefixes of metrics. In skerry dev, both daemons share one registry.
var (
	daemonPrefixes      = []string{"skerry_", "go_", "process_"}
	coordinatorPrefixes = []string{"skerry_coordinator_", "skerry_raft_", pilotInfo}
	runnerPrefixes      = []string{"skerry_runner_", "skerry_npu_", "skerry_transfer", "skerry_egress_"}
)

func hasPrefix(family *dto.MetricFamily, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(family.GetName(), prefix) })
}

// parse checks a runner's metrics. It drops timestamps, and the names that are not a
// runner's, such as "up".
func parse(text []byte) ([]*dto.MetricFamily, error) {
	if len(text) >= maxBytes {
		return nil, fmt.Errorf("the metrics reach the limit of %d bytes", maxBytes)
	}
	parser := expfmt.NewTextParser(model.LegacyValidation)
	byName, err := parser.TextToMetricFamilies(bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	families := slices.DeleteFunc(slices.Collect(maps.Values(byName)), func(f *dto.MetricFamily) bool {
		return !hasPrefix(f, daemonPrefixes) || hasPrefix(f, coordinatorPrefixes)
	})
	total := 0
	for _, family := range families {
		for _, m := range family.GetMetric() {
			m.TimestampMs = nil
			total += 1 + len(m.GetHistogram().GetBucket()) + len(m.GetSummary().GetQuantile())
		}
		if family.GetType() == dto.MetricType_GAUGE_HISTOGRAM {
			return nil, fmt.Errorf("%s has an unsupported type", family.GetName())
		}
	}
	if total > maxSeries {
		return nil, fmt.Errorf("%d series exceed the limit of %d", total, maxSeries)
	}
	return prometheus.Gatherers{fixed(families)}.Gather() // sorts, and refuses duplicates
}

func fixed(families []*dto.MetricFamily) prometheus.Gatherer {
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) { return families, nil })
}

// reading is a pilot's metrics at one moment.
type reading struct {
	// process differs after a restart of the pilot's daemon.
	process string
	gauges  []*dto.MetricFamily
	// counts are the counters and histograms, by name and labels.
	counts map[string]count
}

func newReading(process string, families []*dto.MetricFamily) (reading, error) {
	r := reading{process: process, counts: map[string]count{}}
	for _, family := range families {
		switch kind := family.GetType(); {
		case family.GetName() == "process_start_time_seconds": // a seat's next pilot is no restart
		case kind == dto.MetricType_SUMMARY: // quantiles have no sum
		case kind == dto.MetricType_COUNTER, kind == dto.MetricType_HISTOGRAM:
			for _, m := range family.GetMetric() {
				c, err := countOf(family, m)
				if err != nil {
					return r, err
				}
				r.counts[c.key()] = c
			}
		default:
			r.gauges = append(r.gauges, family)
		}
	}
	return r, nil
}
