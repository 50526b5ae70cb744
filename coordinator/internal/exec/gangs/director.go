package gangs

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/fleet/scheduler"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// roundEvery notices cordons, and repeats calls that have failed.
const roundEvery = 500 * time.Millisecond

type placer interface {
	RunnersFor(view state.Reader, agent string) []fit.Runner
}

type grants interface {
	SignGrant(tree, from, to string) (string, error)
}

// Config has what a Director uses.
type Config struct {
	Store  statestore.Store
	Links  links.Directory
	Router *routing.Router
	Placer placer
	Grants grants
	Logger *slog.Logger
	// Scheduler orders the gangs, and grants the chips of permanent runners.
	Scheduler *scheduler.Scheduler
}

// Director is the leader's side of gangs.
type Director struct {
	Config

	chips   *scheduler.Source
	kick    chan struct{}
	running sync.WaitGroup
	orders  task.Pool
	// placing: some gang has not started, so free chips matter.
	placing atomic.Bool

	mu    sync.Mutex
	gangs map[key]*gang
}

// key has the runner of rank 0, so that one runner's report cannot affect another's gang.
type key struct{ head, id string }

// gang is what the leader knows of one. Director.mu guards the fields after key.
type gang struct {
	key
	// state is nil until rank 0's runner has responded, and reachable while it does.
	state     *skerryv1.Gang
	reachable bool
	// over says why the gang no longer exists.
	over ending
	// relays ends the relay of each member, by execution id.
	relays map[string]context.CancelFunc
	// refused has the runners that would not take a rank, and misfit since when too few could.
	refused map[string]string
	misfit  time.Time
	// queues says that the scheduler has sent its ranks to the queues of busy runners.
	queues bool
}

// ending is why a gang no longer exists.
type ending int

const (
	notOver ending = iota
	ended
	headLost
)

// text is for the verdicts of the remaining ranks.
func (e ending) text() string {
	return [...]string{ended: "its gang has ended", headLost: skerryv1.HeadLost}[e]
}

// New returns a Director that does nothing before Run.
func New(cfg Config) *Director {
	d := &Director{Config: cfg, kick: make(chan struct{}, 1), gangs: map[key]*gang{}}
	d.chips = cfg.Scheduler.Source(d.wake)
	return d
}

// Reported is called with each inventory of a runner.
func (d *Director) Reported(r *skerryv1.GangReport) {
	if len(r.GetRanks()) > 0 || d.placing.Load() {
		d.wake()
	}
}

// wake requests a round.
func (d *Director) wake() {
	select {
	case d.kick <- struct{}{}:
	default:
	}
}

// Run is a leader's task.
func (d *Director) Run(ctx context.Context) {
	defer d.update(func() { clear(d.gangs) })
	defer d.orders.Wait()
	defer d.running.Wait()
	for ctx.Err() == nil {
		var again <-chan time.Time
		began := time.Now()
		if d.tend(ctx) {
			again = time.After(roundEvery)
		}
		d.place(ctx)
		pause.For(ctx, min(4*time.Since(began), roundEvery)) // a large cluster reports all the time
		select {
		case <-ctx.Done():
		case <-d.kick:
		case <-again:
		}
	}
}

func (d *Director) update(change func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change()
	d.wake()
}

// tend follows the gangs of all reported ranks, and starts and stops those ranks. It reports whether there are any.
func (d *Director) tend(ctx context.Context) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	reported := map[key]bool{}
	for _, l := range d.Links.All() {
		for _, r := range l.Inventory().Gangs.GetRanks() {
			k, leads := key{r.GetRunner(), r.GetGang()}, r.GetExecutionId() == r.GetGang()
			if g := d.gangs[k]; g == nil || leads && g.over == headLost && l.Name == k.head {
				g = &gang{key: k, relays: map[string]context.CancelFunc{}, refused: map[string]string{}}
				d.gangs[k] = g
				d.running.Go(func() { d.watch(ctx, g) })
			}
			if reported[k] = true; !leads {
				d.order(ctx, l, r, d.gangs[k])
			}
		}
	}
	maps.DeleteFunc(d.gangs, func(k key, g *gang) bool { return g.over != notOver && !reported[k] })
	return len(d.gangs) > 0
}

// order sends a rank its gang's decision, unless it has that. It needs mu.
func (d *Director) order(ctx context.Context, l *links.Link, r *skerryv1.LiveRank, g *gang) {
	req := &skerryv1.OrderRankRequest{ExecutionId: r.GetExecutionId(), Stop: cmp.Or(g.over.text(), g.state.GetStop()), Kill: g.state.GetKill(), HeadLost: g.over == headLost}
	if g.state != nil && !isMember(g.state, r.GetExecutionId()) {
		req.Stop = cmp.Or(req.Stop, "its gang no longer needs it")
	}
	if req.Stop == "" && !r.GetStarted() {
		req.Hosts = skerryv1.HostsOf(g.state)
	}
	if r.GetStopping() && !req.Kill || req.Stop == "" && req.Hosts == nil {
		return
	}
	d.orders.Go(r.GetExecutionId(), func() error {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		_, err := l.Gangs.OrderRank(ctx, connect.NewRequest(req))
		return err
	})
}

var gangsMetric = prometheus.NewDesc("skerry_coordinator_gangs", "Gangs by state: waiting (for runners), placed (its ranks get ready), running. Only the leader has any.", []string{"state"}, nil)

// Describe implements prometheus.Collector.
func (d *Director) Describe(out chan<- *prometheus.Desc) { out <- gangsMetric }

// Collect implements prometheus.Collector.
func (d *Director) Collect(out chan<- prometheus.Metric) {
	counts := map[string]float64{"waiting": 0, "placed": 0, "running": 0}
	d.mu.Lock()
	for _, g := range d.gangs {
		switch {
		case g.state == nil || g.over != notOver:
		case g.state.GetStarted():
			counts["running"]++
		case len(g.state.GetMembers()) > 1:
			counts["placed"]++
		default:
			counts["waiting"]++
		}
	}
	d.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		out <- prometheus.MustNewConstMetric(gangsMetric, prometheus.GaugeValue, counts[name], name)
	}
}
