package occupancy

import (
	"slices"
	"time"
)

const (
	keepSamples = 64
	// An idle instance says little about later work.
	sampleLife, idleSampleLife = 10 * time.Minute, 10 * time.Second
)

// sample is the size of one instance.
type sample struct {
	peak  int64
	ended time.Time
	age   time.Duration
}

// history has the instances that each agent has ended last.
type history map[string][]sample

func (h history) add(in Instance, now time.Time) {
	all := append(h[in.Agent], sample{peak: in.Peak, ended: now})
	h[in.Agent] = all[max(len(all)-keepSamples, 0):]
}

// forget also updates the ages.
func (h history) forget(now time.Time) {
	for agent, all := range h {
		for i := range all {
			all[i].age = now.Sub(all[i].ended)
		}
		h[agent] = slices.DeleteFunc(all, func(s sample) bool { return s.age > sampleLife || s.peak < small && s.age > idleSampleLife })
		if len(h[agent]) == 0 {
			delete(h, agent)
		}
	}
}
