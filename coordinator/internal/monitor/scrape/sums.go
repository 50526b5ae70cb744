package scrape

import (
	"maps"
	"slices"
	"time"

	dto "github.com/prometheus/client_model/go"
)

// newFor is how long a series is new. A reader that first sees it later gets no 0,
// which would put all of its past into one interval.
const newFor = 10 * time.Minute

// zeroFor is how long a reader gets a new series as 0. With a short interval, one scrape can easily time out.
const zeroFor = 3 * time.Second

// sums are the counters and histograms of a seat, by name and labels.
type sums map[string]*sum

type sum struct {
	count
	created time.Time
	// shown has the time at which each reader first got the series, if it was new then.
	shown map[string]time.Time
}

// add adds what has grown from counted to r, and raises counted to r. A reading that
// arrives after a later one therefore adds nothing.
func (s sums) add(r reading, counted map[string]count, now time.Time) {
	s.dropOtherTypes(r)
	for key, c := range r.counts {
		if s[key] == nil || !c.addsTo(s[key].count) {
			s[key] = &sum{count: c.zero(), created: now, shown: map[string]time.Time{}}
		}
		if before, ok := counted[key]; !ok || !c.addsTo(before) {
			counted[key] = c.zero()
		}
		before := counted[key].values
		for i, v := range c.values {
			s[key].values[i] += max(0, v-before[i])
			before[i] = max(v, before[i])
		}
	}
	keepWithinLimit(s, r)
	keepWithinLimit(counted, r)
}

// dropOtherTypes drops the sums whose name has another type in r.
func (s sums) dropOtherTypes(r reading) {
	kinds := map[string]dto.MetricType{}
	for _, family := range r.gauges {
		kinds[family.GetName()] = family.GetType()
	}
	for _, c := range r.counts {
		kinds[c.name] = c.kind
	}
	maps.DeleteFunc(s, func(_ string, old *sum) bool {
		kind, ok := kinds[old.name]
		return ok && kind != old.kind
	})
}

func (c count) size() int { return len(c.values) }

// keepWithinLimit drops the series that r lacks, if there are too many.
func keepWithinLimit[V interface{ size() int }](series map[string]V, r reading) {
	total := 0
	for _, v := range series {
		total += v.size()
	}
	if total > maxSeries {
		maps.DeleteFunc(series, func(key string, _ V) bool { return r.counts[key].values == nil })
	}
}

// show returns the sums as a reader must get them now.
func (s sums) show(reader string, now time.Time) (families []*dto.MetricFamily) {
	var family *dto.MetricFamily
	for _, key := range slices.Sorted(maps.Keys(s)) {
		c := s[key].show(reader, now)
		if family.GetName() != c.name {
			family = &dto.MetricFamily{Name: new(c.name), Help: new(c.help), Type: new(c.kind)}
			families = append(families, family)
		}
		family.Metric = append(family.Metric, c.metric())
	}
	return families
}

func (s *sum) show(reader string, now time.Time) count {
	if _, seen := s.shown[reader]; !seen && now.Sub(s.created) <= newFor {
		s.shown[reader] = now
	}
	if now.Sub(s.shown[reader]) < zeroFor {
		return s.zero()
	}
	return s.count
}
