package execution

import (
	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/internal/api/checkagent"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/telemetry/waitreason"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

type metrics struct {
	total          *prometheus.CounterVec
	faults         *prometheus.CounterVec
	launches       *prometheus.CounterVec
	launch         prometheus.Histogram
	duration       prometheus.Histogram
	wait           prometheus.Histogram
	commitFailures prometheus.Counter
}

func newMetrics(reg prometheus.Registerer, e *Engine) *metrics {
	m := &metrics{
		total: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "skerry_runner_executions_total",
			Help: "Executions that ended, by state and verdict. The failures that a site check provokes are left out."}, []string{"state", "verdict"}),
		faults: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "skerry_runner_execution_faults_total",
			Help: "Executions that ended by a fault of the cluster, by verdict."}, []string{"verdict"}),
		launches: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "skerry_runner_launches_total",
			Help: "Launches by path: prepared (ahead of time), cold (built on demand) or unpooled (cannot be prepared)."}, []string{"path"}),
		launch: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "skerry_runner_launch_seconds",
			Help: "Time to start the supervisor of an execution.", Buckets: prometheus.ExponentialBuckets(0.0005, 2, 14)}),
		duration: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "skerry_runner_execution_seconds",
			Help: "Time from the start of a command to its end.", Buckets: prometheus.ExponentialBuckets(0.005, 4, 12)}),
		wait: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "skerry_runner_queue_seconds",
			Help: "Time that an accepted command waits for a slot and its workspace.", Buckets: prometheus.ExponentialBuckets(0.001, 4, 12)}),
		commitFailures: prometheus.NewCounter(prometheus.CounterOpts{Name: "skerry_runner_commit_failures_total",
			Help: "Failed workspace commits."}),
	}
	reg.MustRegister(m.total, m.faults, m.launch, m.duration, m.wait, m.commitFailures, m.launches,
		waitreason.OnRunner(waitreason.Command, func() []waitreason.Reason { return waitReasons(e) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_prepared_sandboxes", Help: "Sandboxes that wait for a command."},
			func() float64 { return float64(e.pool.Ready()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_executions_running", Help: "Running executions."},
			func() float64 { running, _ := e.Queries.Load(); return float64(running) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_executions_without_slot", Help: "Running executions that take no slot, because an instance runs them."},
			func() (n float64) {
				for _, x := range e.Queries.live.All() {
					if x.State() == skerryv1.StateRunning && x.Plan.Served {
						n++
					}
				}
				return n
			}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_executions_queued", Help: "Queued executions."},
			func() float64 { return float64(len(waitReasons(e))) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_slots", Help: "Maximum number of concurrent executions."},
			func() float64 { return float64(e.cfg.Slots) }))
	for verdict, state := range troubles {
		m.total.WithLabelValues(state, verdict) // a rate does not see the first event of a series that begins with it
		m.faults.WithLabelValues(verdict)
	}
	for _, path := range []supervisor.LaunchPath{supervisor.PathPrepared, supervisor.PathCold, supervisor.PathUnpooled} {
		m.launches.WithLabelValues(string(path))
	}
	return m
}

// troubles are verdicts to watch for, and the states that they go with.
var troubles = map[string]string{
	skerryv1.VerdictLost: skerryv1.StateUnknown, skerryv1.VerdictStartFailed: skerryv1.StateFailed,
	skerryv1.VerdictOOMKilled: skerryv1.StateFailed, skerryv1.VerdictQuotaExceeded: skerryv1.StateFailed,
}

func (m *metrics) ended(r *skerryv1.Execution) {
	owner, cause := ending.OfVerdict(r.Verdict)
	if r.State != skerryv1.StateCompleted && checkagent.Provoked(r.Agent, cause) {
		return
	}
	m.total.WithLabelValues(r.State, r.Verdict.Kind).Inc()
	if owner == ending.Cluster {
		m.faults.WithLabelValues(r.Verdict.Kind).Inc()
	}
	if r.Times.Started == nil {
		return
	}
	m.wait.Observe(r.Times.Started.AsTime().Sub(r.Times.Accepted.AsTime()).Seconds())
	m.duration.Observe(r.Times.Ended.AsTime().Sub(r.Times.Started.AsTime()).Seconds())
}
