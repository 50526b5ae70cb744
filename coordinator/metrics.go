package coordinator

import (
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"golang.org/x/sys/unix"

	"skerry.internal/coordinator/internal/access/gateway"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/monitor/spoiled"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/telemetry/waitreason"
	pki "skerry.internal/proto/identity"
)

// metrics of one coordinator; no label holds an id or a name that callers choose.
type metrics struct {
	rpc     *prometheus.HistogramVec
	commit  prometheus.Histogram
	panics  prometheus.Counter
	refused *prometheus.CounterVec
	failed  *prometheus.CounterVec
	spoiled *spoiled.Counter
	factory promauto.Factory

	behind prometheus.Gauge
	oldest prometheus.Gauge

	imagesBehind prometheus.Gauge

	damaged prometheus.Gauge
	// By result: ok, error.
	replications *prometheus.CounterVec
	// Takes the metrics of Raft, which have a prefix of their own.
	registerer prometheus.Registerer
}

// newMetrics registers with r; nil: with nobody.
func newMetrics(r prometheus.Registerer) *metrics {
	if r == nil {
		r = prometheus.NewRegistry()
	}
	f := promauto.With(prometheus.WrapRegistererWithPrefix("skerry_coordinator_", r))
	m := &metrics{
		behind: f.NewGauge(prometheus.GaugeOpts{Name: "replicas_behind", Help: "Replicated workspaces whose latest commit has no intact replica, as of the leader's last scan."}),
		oldest: f.NewGauge(prometheus.GaugeOpts{Name: "replica_oldest_seconds", Help: "Age of the oldest replica that is behind its workspace's head."}),
		replications: f.NewCounterVec(prometheus.CounterOpts{Name: "replications_total",
			Help: "Attempts to copy a workspace's head to another runner, by result: ok, error."}, []string{"result"}),

		imagesBehind: f.NewGauge(prometheus.GaugeOpts{Name: "image_replicas_behind", Help: "Names of images that should have a replica and have none. Followers report 0."}),

		damaged: f.NewGauge(prometheus.GaugeOpts{Name: "damaged_runners", Help: "Runners that last reported damage that is not repaired yet. Followers report 0."}),

		registerer: r,
		factory:    f,
		spoiled:    spoiled.NewCounter(f, time.Now()),
		failed:     gateway.NewFailedCalls(f),
		rpc: f.NewHistogramVec(prometheus.HistogramOpts{Name: "rpc_duration_seconds",
			Help:    "Call duration, including waits, by method and result code.",
			Buckets: []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30}},
			[]string{"method", "code"}),
		commit: promauto.With(r).NewHistogram(prometheus.HistogramOpts{Name: "skerry_raft_commit_duration_seconds",
			Help:    "Time from proposing a Raft command until it is applied.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16)}),
		panics: f.NewCounter(prometheus.CounterOpts{Name: "panics_total", Help: "Handlers that panicked."}),
		refused: f.NewCounterVec(prometheus.CounterOpts{Name: "refused_calls_total",
			Help: "Calls rejected before reaching a handler, by reason, such as unauthenticated or permission_denied."}, []string{"reason"}),
	}
	for _, result := range []string{"ok", "error"} {
		m.replications.WithLabelValues(result) // a rate does not see the first event of a series that begins with it
	}
	return m
}

func (m *metrics) Replicated(err error) {
	result := "ok"
	if err != nil {
		result = "error"
	}
	m.replications.WithLabelValues(result).Inc()
}

// Replicas notes how far replication is behind.
func (m *metrics) Replicas(behind int, oldest time.Duration) {
	m.behind.Set(float64(behind))
	m.oldest.Set(oldest.Seconds())
}

// DamagedRunners notes how many runners wait for a repair.
func (m *metrics) DamagedRunners(n int) { m.damaged.Set(float64(n)) }

// watch registers what is read from a running coordinator at each scrape.
func (m *metrics) watch(c *Coordinator) {
	gauge := func(name, help string, labels prometheus.Labels, read func() float64) {
		m.factory.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help, ConstLabels: labels}, read)
	}
	gauge("calls_in_flight", "Calls in flight.", nil, func() float64 { return float64(c.limiter.InFlight.Load()) })
	count := func() (up, down float64) { return countRunners(c.state.Read(), c.links, c.leadership.Leads()) }
	const runners = "Runners by state. Followers report 0."
	gauge("runners", runners, prometheus.Labels{"state": "up"}, func() float64 { up, _ := count(); return up })
	gauge("runners", runners, prometheus.Labels{"state": "down"}, func() float64 { _, down := count(); return down })
	gauge("artifact_versions", "Stored artifact versions across all projects.", nil, func() float64 { return float64(c.state.Read().ArtifactTotals().GetVersions()) })
	gauge("artifact_bytes", "Total size of stored artifact versions, excluding replicas.", nil, func() float64 { return float64(c.state.Read().ArtifactTotals().GetBytes()) })
	gauge("disk_free_bytes", "Free space on the file system of data_dir.", nil, func() float64 { return diskFree(c.cfg.DataDir) })
	gauge("snapshot_last_timestamp_seconds", "Time of the newest scheduled snapshot in this coordinator's snapshots.dir; 0 if there is none.", nil,
		func() float64 { return float64(c.snapshots.Latest().Unix()) })
	gauge("snapshot_interval_seconds", "Configured time between scheduled snapshots; 0 if they are disabled.", nil,
		func() float64 { return c.snapshots.Policy().Interval.Seconds() })
	gauge("restores_blocked", "Workspaces whose restore has failed or waits for a runner or a repair.", nil, func() float64 { return countBlockedRestores(c.state.Read()) })
	m.watchRaft(c)
	m.registerer.MustRegister(c.pools.Collector(), c.gangs)
	m.registerer.MustRegister(waitreason.OnCoordinator(waitreason.Command, c.pools.Executions.WaitReasons),
		waitreason.OnCoordinator(waitreason.Instance, c.turns.WaitReasons))
	m.registerer.MustRegister(pki.ExpiryMetric("coordinator", c.identity.NotAfter), pki.ExpiryMetric("authority", c.identity.AuthorityNotAfter),
		pki.ExpiryMetric("api", c.settings.certificateExpiry))
}

func countBlockedRestores(view state.Reader) (n float64) {
	for _, ws := range view.Restoring() {
		if ws.GetHead().GetDetail() != "" {
			n++
		}
	}
	return n
}

func countRunners(view state.Reader, linked links.Directory, leads bool) (up, down float64) {
	if !leads {
		return 0, 0
	}
	for _, r := range view.Runners() {
		if linked.Get(r.GetName()) != nil {
			up++
		} else {
			down++
		}
	}
	return up, down
}

// diskFree is what a file system has left for others than root; NaN where it does not tell.
func diskFree(dir string) float64 {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return math.NaN()
	}
	return float64(fs.Bavail) * float64(fs.Bsize)
}
