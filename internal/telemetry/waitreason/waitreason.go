// Package waitreason counts the work that waits, by reason, for both daemons' metrics.
//
// A command or an instance counts once: on the coordinator until a runner has it, and then on that runner.
package waitreason

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// Reason is the value of a label, so it never changes. docs/operate/monitoring.md describes each.
type Reason string

// The reasons.
const (
	Workspace Reason = "workspace"
	Starting  Reason = "starting"

	Devices     Reason = "devices"
	Slot        Reason = "slot"
	CPUOrMemory Reason = "cpu_or_memory"
	Image       Reason = "image"
	Gang        Reason = "gang"
	ClientFiles Reason = "client_files"

	RunnersFull     Reason = "runners_full"
	RunnerDown      Reason = "runner_down"
	Pilot           Reason = "pilot"
	PoolQueue       Reason = "pool_queue"
	PoolFull        Reason = "pool_full"
	PoolProblem     Reason = "pool_problem"
	ProvisionerDown Reason = "provisioner_down"
)

// Kind is what waits.
type Kind string

// The kinds.
const (
	Command  Kind = "command"
	Instance Kind = "instance"
)

// Cause returns an error that carries r, for the cause of a refusal.
func (r Reason) Cause() error { return causeError{r} }

type causeError struct{ reason Reason }

func (e causeError) Error() string { return "waiting for " + string(e.reason) }

// Of returns the reason that an error carries, or "".
func Of(err error) Reason {
	cause, _ := errors.AsType[causeError](err)
	return cause.reason
}

// OnRunner returns a runner's metric of one kind. list returns a reason for each item that waits.
func OnRunner(kind Kind, list func() []Reason) prometheus.Collector {
	return newCollector("skerry_runner_waiting", "Commands and instances that wait on this runner, by reason.", kind, list)
}

// OnCoordinator is like OnRunner.
func OnCoordinator(kind Kind, list func() []Reason) prometheus.Collector {
	return newCollector("skerry_coordinator_waiting", "Commands and instances that no runner has accepted yet, by reason. Followers report 0.", kind, list)
}

type collector struct {
	desc *prometheus.Desc
	list func() []Reason
}

func newCollector(name, help string, kind Kind, list func() []Reason) collector {
	return collector{prometheus.NewDesc(name, help, []string{"reason"}, prometheus.Labels{"kind": string(kind)}), list}
}

// Describe implements prometheus.Collector.
func (c collector) Describe(out chan<- *prometheus.Desc) { out <- c.desc }

// Collect implements prometheus.Collector. One series is always there, so that 0 differs from no data.
func (c collector) Collect(out chan<- prometheus.Metric) {
	counts := map[Reason]float64{Starting: 0}
	for _, reason := range c.list() {
		counts[reason]++
	}
	for reason, n := range counts {
		out <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, n, string(reason))
	}
}
