// Package spoiled counts the commands and instances whose results a fault of the cluster has spoiled.
//
// The leader counts them, because the runner that had the fault may be gone before the next scrape.
//
// increase() extrapolates, and misses both a series' first sample and a restart that counts past the old
// value. Faults are rare and often follow a restart, so each process has series of its own, which
// never reset. The exact count of a period is then a series' last value minus its value before the period.
package spoiled

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"skerry.internal/internal/api/checkagent"
	"skerry.internal/internal/api/ending"
)

// Names that stand in place of a runner.
const (
	// NoRunner is for a start that no runner accepted.
	NoRunner = "(none)"
	// Pools is for a command that a storage runner held for a pilot.
	Pools = "(pools)"
)

// Counter is the metric skerry_coordinator_spoiled_total.
type Counter struct{ total *prometheus.CounterVec }

// NewCounter registers the metric of a process.
func NewCounter(metrics promauto.Factory, started time.Time) *Counter {
	total := metrics.NewCounterVec(prometheus.CounterOpts{Name: "spoiled_total",
		Help:        "Commands and instances that a fault of the cluster has hit, by cause and by runner or pool. started is this process's start, so a series never resets.",
		ConstLabels: prometheus.Labels{"started": started.UTC().Format(time.RFC3339Nano)}}, []string{"kind", "cause", "runner"})
	for _, kind := range []string{"command", "instance"} {
		total.WithLabelValues(kind, ending.NoCapacity, NoRunner) // so that 0 differs from no data
	}
	return &Counter{total}
}

// Command counts an execution's end, if its cause is the cluster's.
func (c *Counter) Command(agent, cause, runner string) { c.add("command", agent, cause, runner) }

// Instance counts an instance's first fault.
func (c *Counter) Instance(agent, cause, runner string) { c.add("instance", agent, cause, runner) }

func (c *Counter) add(kind, agent, cause, runner string) {
	if ending.IsFault(cause) && !checkagent.Provoked(agent, cause) {
		c.total.WithLabelValues(kind, cause, runner).Inc()
	}
}
