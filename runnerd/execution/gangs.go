package execution

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/exitcause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/gang"
	"skerry.internal/runnerd/journal"
	"skerry.internal/sandbox/supervisor"
)

const (
	// pollWait is how long a call waits for news, and pollEvery how often it reads a log meanwhile.
	pollWait  = time.Second
	pollEvery = 100 * time.Millisecond
	// hostsFile has a rank's order to start, which its sandbox may need after a restart.
	hostsFile = "hosts"
)

// Gangs is the engine's side of GangControlService.
type Gangs struct {
	live         *liveSet
	logs         *Logs
	journal      *journal.Journal
	launcher     Launcher
	slots        slots
	log          *slog.Logger
	open         context.Context //nolint:containedctx // ends when the engine stops
	logLimits    supervisor.LogLimits
	reserveAfter time.Duration

	// These are the engine's.
	acquire    func(ctx context.Context, x *live, started bool)
	tell       func(x *live, h *supervisor.Handle, reason string)
	waitingFor func(*live) string
	spawn      func(func())

	changed chan struct{}
	ended   *prometheus.CounterVec
}

func newGangs(e *Engine, reg prometheus.Registerer) *Gangs {
	g := &Gangs{live: e.live, logs: e.Logs, journal: e.journal, launcher: e.launcher, slots: e.slots, log: e.log, open: e.ctx, logLimits: e.cfg.GangLog,
		reserveAfter: e.cfg.ReserveAfter, acquire: e.acquire, tell: e.tell, waitingFor: e.Queries.waitingFor, spawn: e.wg.Go, changed: make(chan struct{}, 1)}
	g.ended = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "skerry_runner_gangs_total", Help: "Gangs that ended with their rank 0 on this runner, by state."}, []string{"state"})
	reg.MustRegister(g.ended)
	for _, state := range []string{skerryv1.StateCompleted, skerryv1.StateFailed, skerryv1.StateCancelled, skerryv1.StateUnknown} {
		g.ended.WithLabelValues(state)
	}
	for _, state := range []string{skerryv1.StateQueued, skerryv1.StateRunning} {
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_ranks", Help: "Ranks of gangs by state: queued, running.", ConstLabels: prometheus.Labels{"state": state}},
			func() float64 {
				return float64(len(slices.DeleteFunc(e.live.all(), func(x *live) bool { return x.rank == nil || x.state() != state })))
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
	for _, x := range g.live.all() {
		if s, _ := x.rank.get(); s.head != nil || x.launch.follows() {
			of := cmp.Or(x.record.RankOf, &skerryv1.RankOf{Gang: x.record.Id, Runner: x.record.Runner})
			_, stopping := x.cancelReason()
			all = append(all, &skerryv1.LiveRank{ExecutionId: x.record.Id, Gang: of.Gang, Runner: of.Runner, Started: s.hosts != nil, Stopping: stopping})
		}
	}
	slices.SortFunc(all, func(a, b *skerryv1.LiveRank) int { return cmp.Compare(a.ExecutionId, b.ExecutionId) })
	return all
}

// RankOf returns the place of a live execution in its gang, or nil.
func (g *Gangs) RankOf(id string) *skerryv1.RankOf {
	if x := g.live.find(id); x != nil && x.launch.Rank != nil {
		return cmp.Or(x.record.RankOf, &skerryv1.RankOf{Gang: id})
	}
	return nil
}

// head waits for a recovered gang to be loaded.
func (g *Gangs) head(ctx context.Context, id string) (*live, *gang.Head, error) {
	if g.open.Err() != nil {
		return nil, nil, shuttingDown()
	}
	x := g.live.find(id)
	if x == nil || !x.launch.leads() {
		return nil, nil, problem.Missing("id", "no gang %.40s", id)
	}
	s, ok := x.rank.await(ctx, func(s rankState) bool { return s.head != nil })
	if !ok {
		return nil, nil, ctx.Err()
	}
	s.head.Heard()
	return x, s.head, nil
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
	return nil, shuttingDown()
}

// Source returns the request that started a gang, and the record of its environment.
func (g *Gangs) Source(ctx context.Context, id string) (req *skerryv1.HeldRequest, environment []byte, err error) {
	x, _, err := g.head(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	req = &skerryv1.HeldRequest{}
	return req, x.launch.Rank.Environment, proto.Unmarshal(x.launch.Rank.Request, req)
}

// Order implements OrderRank. It does nothing for a rank that has ended.
func (g *Gangs) Order(req *skerryv1.OrderRankRequest) error {
	x := g.live.find(req.GetExecutionId())
	switch {
	case x == nil || !x.launch.follows():
		return nil
	case req.GetStop() != "":
		if req.GetHeadLost() && x.supervisor() != nil {
			x.blame(exitcause.HeadLost)
		}
		if req.GetKill() {
			x.kill(g.open, req.GetStop())
		}
		g.stop(x, req.GetStop())
		return nil
	case len(req.GetHosts()) != x.launch.Rank.Size:
		return problem.Invalid("hosts", "call through a coordinator", "must have all ranks")
	}
	return g.start(x, req.GetHosts())
}

func (g *Gangs) start(x *live, hosts []*skerryv1.RankHost) error {
	if s, _ := x.rank.get(); s.hosts != nil {
		return nil
	}
	dir := g.logs.gangDir(x.record.Id)
	order, err := proto.Marshal(&skerryv1.OrderRankRequest{Hosts: hosts})
	if err := errors.Join(err, os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, hostsFile), order, 0o600)); err != nil {
		return err
	}
	x.rank.update(func(s *rankState) { s.hosts = hosts })
	g.Announce()
	return nil
}

// hostsOf returns the hosts that an earlier daemon was given for a rank, or nil.
func (g *Gangs) hostsOf(id string, l Launch) []*skerryv1.RankHost {
	order := &skerryv1.OrderRankRequest{}
	text, err := os.ReadFile(filepath.Join(g.logs.gangDir(id), hostsFile))
	if err != nil || proto.Unmarshal(text, order) != nil || len(order.Hosts) != l.Rank.Size {
		return nil
	}
	return order.Hosts
}

func (g *Gangs) stop(x *live, reason string) {
	if h, first := x.requestCancel(reason); first {
		if g.Announce(); h != nil {
			g.tell(x, h, reason)
		}
	}
}

// Poll implements PollRank. The record is nil until the rank has been committed.
func (g *Gangs) Poll(ctx context.Context, req *skerryv1.PollRankRequest) (*skerryv1.RankReport, *skerryv1.Execution, error) {
	limit := time.After(pollWait)
	for x := g.live.find(req.GetExecutionId()); x != nil && x.launch.follows(); x = g.live.find(req.GetExecutionId()) {
		_, moved := x.rank.get()
		report := g.report(x, req.GetCursor())
		if isNews(report, req.GetKnown()) {
			return report, nil, nil
		}
		select {
		case <-moved:
		case <-x.done:
		case <-time.After(pollEvery):
		case <-limit:
			return report, nil, nil
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
	record, err := g.journal.Execution(ctx, req.GetExecutionId())
	if errors.Is(err, journal.ErrNotFound) || err == nil && record.RankOf == nil {
		err = missing(req.GetExecutionId())
	}
	if err != nil {
		return nil, nil, err
	}
	page, err := g.logs.Read(record, req.GetCursor(), rankPage)
	report := reportOf(record, req.GetCursor(), page)
	report.Member.Drained = skerryv1.Terminal(record.State) && page.Next == req.GetCursor()
	return report, record, err
}

// report describes a live rank. Only rank 0 is drained before it is committed.
func (g *Gangs) report(x *live, cursor uint64) *skerryv1.RankReport {
	s, _ := x.rank.get()
	r, page := x.snapshot(), supervisor.LogPage{Next: cursor}
	if x.supervisor() != nil {
		if read, err := x.rank.read(g.logs.dir(r.Id), cursor); err == nil { // the rank's state matters more
			page = read
		}
	}
	if s.exit == nil {
		page = wholeLines(page, time.Now())
	}
	if s.exit != nil {
		r.State, r.Verdict = outcome(*s.exit)
		r.Usage, r.WaitingFor = usage(*s.exit), ""
		setTimes(r.Times, *s.exit, time.Now())
	} else if r.State == skerryv1.StateQueued && s.turn {
		r.WaitingFor = g.waitingFor(x)
	}
	report := reportOf(r, cursor, page)
	report.Member.Host, report.Member.LacksDevices = s.host, g.lacksDevices(r.Id)
	report.Member.Drained = x.launch.leads() && s.exit != nil && page.Next == cursor
	return report
}

func (g *Gangs) lacksDevices(id string) bool {
	broker, ok := g.launcher.(interface{ WaitsForDevices(id string) bool })
	return ok && broker.WaitsForDevices(id)
}
