package ranks

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/gang"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/runnerd/journal"
	"skerry.internal/sandbox/supervisor"
)

const (
	// pollWait is how long a call waits for news, and pollEvery how often it reads a log meanwhile.
	pollWait  = time.Second
	pollEvery = 100 * time.Millisecond
)

// Config of Gangs.
type Config struct {
	live.Runtime
	// Dir is the parent of the executions' directories.
	Dir      string
	Journal  *journal.Journal
	Launcher live.Launcher
	// LogLimits apply to a gang's merged log.
	LogLimits supervisor.LogLimits
	// ReserveAfter is how long a gang waits until it holds some chips while others are busy.
	ReserveAfter time.Duration
	// ReadLog reads the log of an execution that has ended.
	ReadLog func(r *skerryv1.Execution, cursor uint64, size int) (supervisor.LogPage, error)
	// WaitingFor describes what an execution lacks after its turn in the workspace has come.
	WaitingFor func(*live.Execution) string
	// Go starts a goroutine that the daemon waits for.
	Go  func(func())
	Log *slog.Logger
}

// Gangs is the runner's side of GangControlService. Package execution exports it, so its
// exported methods are promises.
type Gangs struct {
	cfg     Config
	changed chan struct{}
	ended   *prometheus.CounterVec
}

// New registers the gangs' metrics.
func New(cfg Config, reg prometheus.Registerer) *Gangs {
	g := &Gangs{cfg: cfg, changed: make(chan struct{}, 1)}
	g.ended = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "skerry_runner_gangs_total", Help: "Gangs that ended with their rank 0 on this runner, by state."}, []string{"state"})
	reg.MustRegister(g.ended)
	for _, state := range []string{skerryv1.StateCompleted, skerryv1.StateFailed, skerryv1.StateCancelled, skerryv1.StateUnknown} {
		g.ended.WithLabelValues(state)
	}
	for _, state := range []string{skerryv1.StateQueued, skerryv1.StateRunning} {
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_ranks", Help: "Ranks of gangs by state: queued, running.", ConstLabels: prometheus.Labels{"state": state}},
			func() float64 {
				return float64(len(cfg.Executions.Where(func(x *live.Execution) bool { return rankOf(x) != nil && x.State() == state })))
			}))
	}
	return g
}

// Changed receives when the result of Ranks, or the number of free devices, may have changed.
func (g *Gangs) Changed() <-chan struct{} { return g.changed }

// Announce makes Changed receive.
func (g *Gangs) Announce() {
	select {
	case g.changed <- struct{}{}:
	default:
	}
}

// Ranks lists the ranks that a coordinator must direct.
func (g *Gangs) Ranks() (all []*skerryv1.LiveRank) {
	for _, x := range g.cfg.Executions.All() {
		r := rankOf(x)
		if r == nil {
			continue
		}
		if s, _ := r.get(); s.head != nil || r.follows {
			of := cmp.Or(r.of, &skerryv1.RankOf{Gang: x.ID, Runner: r.runner})
			_, stopping := x.Process.StopRequest()
			all = append(all, &skerryv1.LiveRank{ExecutionId: x.ID, Gang: of.Gang, Runner: of.Runner, Started: s.hosts != nil, Stopping: stopping})
		}
	}
	slices.SortFunc(all, func(a, b *skerryv1.LiveRank) int { return cmp.Compare(a.ExecutionId, b.ExecutionId) })
	return all
}

// RankOf returns the place of a live execution in its gang, or nil.
func (g *Gangs) RankOf(id string) *skerryv1.RankOf {
	if r := g.find(id); r != nil {
		return cmp.Or(r.of, &skerryv1.RankOf{Gang: id})
	}
	return nil
}

func (g *Gangs) find(id string) *rank { return rankOf(g.cfg.Executions.Find(id)) }

// follower returns nil unless id is a live rank other than 0.
func (g *Gangs) follower(id string) *rank {
	if r := g.find(id); r != nil && r.follows {
		return r
	}
	return nil
}

// head waits for a recovered gang to be loaded.
func (g *Gangs) head(ctx context.Context, id string) (*live.Execution, *gang.Head, error) {
	if g.cfg.Open.Err() != nil {
		return nil, nil, live.ShuttingDown()
	}
	r := g.find(id)
	if r == nil || r.follows || r.x.Launch.Rank.Size == 1 {
		return nil, nil, problem.Missing("id", "no gang %.40s", id)
	}
	s, ok := r.await(ctx, func(s rankState) bool { return s.head != nil })
	if !ok {
		return nil, nil, ctx.Err()
	}
	s.head.Heard()
	return r.x, s.head, nil
}

// Get implements GetGang.
func (g *Gangs) Get(ctx context.Context, req *skerryv1.GetGangRequest) (*skerryv1.Gang, error) {
	_, head, err := g.head(ctx, req.GetId())
	if err != nil {
		return nil, err
	}
	state, changed := head.Get()
	if state.Revision == req.GetKnownRevision() {
		select {
		case <-changed:
		case <-time.After(pollWait):
		case <-ctx.Done():
		}
		state, _ = head.Get()
	}
	return state, nil
}

// Place implements PlaceGang.
func (g *Gangs) Place(ctx context.Context, req *skerryv1.PlaceGangRequest) (*skerryv1.Gang, error) {
	_, head, err := g.head(ctx, req.GetId())
	if err != nil {
		return nil, err
	}
	return head.Place(req), nil
}

// Report implements ReportRank.
func (g *Gangs) Report(ctx context.Context, req *skerryv1.ReportRankRequest) (*skerryv1.ReportRankResponse, error) {
	_, head, err := g.head(ctx, req.GetId())
	if err != nil {
		return nil, err
	}
	if res := head.Report(req.GetReport()); res != nil {
		return res, nil
	}
	return nil, live.ShuttingDown()
}

// Source returns the request that started a gang, and the record of its environment.
func (g *Gangs) Source(ctx context.Context, id string) (req *skerryv1.HeldRequest, environment []byte, err error) {
	x, _, err := g.head(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	req = &skerryv1.HeldRequest{}
	return req, x.Launch.Rank.Environment, proto.Unmarshal(x.Launch.Rank.Request, req)
}

// Order implements OrderRank. It does nothing for a rank that has ended.
func (g *Gangs) Order(req *skerryv1.OrderRankRequest) error {
	r := g.follower(req.GetExecutionId())
	switch {
	case r == nil:
		return nil
	case req.GetStop() != "":
		stop := supervised.Stop{Reason: req.GetStop(), Kill: req.GetKill()}
		if req.GetHeadLost() && r.x.Started() {
			stop.Cause = exitcause.HeadLost
		}
		r.stop(stop)
		return nil
	case len(req.GetHosts()) != r.x.Launch.Rank.Size:
		return problem.Invalid("hosts", "call through a coordinator", "must have all ranks")
	}
	return r.start(req.GetHosts())
}

// Poll implements PollRank. The record is nil until the rank has been committed.
func (g *Gangs) Poll(ctx context.Context, req *skerryv1.PollRankRequest) (*skerryv1.RankReport, *skerryv1.Execution, error) {
	limit := time.After(pollWait)
	for r := g.follower(req.GetExecutionId()); r != nil; r = g.follower(req.GetExecutionId()) {
		_, moved := r.get()
		report := r.report(req.GetCursor())
		if isNews(report, req.GetKnown()) {
			return report, nil, nil
		}
		select {
		case <-moved:
		case <-r.x.Done:
		case <-time.After(pollEvery):
		case <-limit:
			return report, nil, nil
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
	record, err := g.cfg.Journal.Execution(ctx, req.GetExecutionId())
	if errors.Is(err, journal.ErrNotFound) || err == nil && record.RankOf == nil {
		err = live.Missing(req.GetExecutionId())
	}
	if err != nil {
		return nil, nil, err
	}
	page, err := g.cfg.ReadLog(record, req.GetCursor(), rankPage)
	report := reportOf(record, req.GetCursor(), page)
	report.Member.Drained = skerryv1.Terminal(record.State) && page.Next == req.GetCursor()
	return report, record, err
}
