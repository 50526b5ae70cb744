package scrape

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/telemetry/exposition"
	"skerry.internal/proto/problem"
)

var errNotConnected = errors.New("the runner is not connected")

// Runners serves the targets and the metrics of runners, on the leader.
type Runners struct {
	Store  statestore.Store
	Links  links.Directory
	Logger *slog.Logger
	// Name and Lone are as in Coordinators.
	Name  string
	Lone  bool
	seats atomic.Pointer[seats]
}

// Begin must be called at the start of each tenure, before any other method.
func (s *Runners) Begin() { s.seats.Store(newSeats(s.pilots, time.Now())) }

func (s *Runners) pilots() (out []pilot) {
	view := s.Store.Read()
	for _, pool := range view.Pools() {
		for _, p := range view.PilotsOf(pool.GetName()) {
			if !p.GetGone() && view.Runner(p.GetName()) != nil {
				out = append(out, pilot{p.GetName(), p.GetPool()})
			}
		}
	}
	return out
}

// CollectLast counts what a pilot has done since its last scrape. It logs a failure.
func (s *Runners) CollectLast(ctx context.Context, pilot string) {
	seats := s.seats.Load()
	seats.update(time.Now()) // it may end before Prometheus has discovered it
	if _, err := s.readPilot(ctx, seats, pilot); err != nil {
		s.Logger.WarnContext(ctx, "the last metrics of a pilot are lost", "pilot", pilot, "error", err)
	}
}

// ServeTargets handles rules.RunnerTargetsPath.
func (s *Runners) ServeTargets(w http.ResponseWriter, r *http.Request) {
	only := r.URL.Query().Get("only")
	if only != "" && only != "pilots" {
		refuse(w, r, problem.Invalid("only", "use only=pilots, or omit it", "%.64q is no kind of runner", only))
		return
	}
	targets := []target{}
	view := s.Store.Read()
	for _, runner := range view.Runners() {
		if only == "" && view.Pilot(runner.GetName()) == nil {
			targets = append(targets, runnerTarget(runner.GetName()))
		}
	}
	for _, seat := range s.seats.Load().update(time.Now()) {
		targets = append(targets, runnerTarget(seat))
	}
	if !s.Lone {
		s.nameLeader(targets)
	}
	writeTargets(w, targets)
}

func (s *Runners) nameLeader(targets []target) {
	for _, m := range s.Store.Read().Members() {
		endpoint, err := url.Parse(m.GetEndpoint())
		if err != nil || m.GetName() != s.Name || m.GetRemoved() != nil {
			continue
		}
		for _, t := range targets {
			t.Labels[leaderLabel], t.Labels[leaderAddressLabel] = s.Name, endpoint.Host
		}
	}
}

func runnerTarget(name string) target {
	t := newTarget(name, rules.RunnerMetricsPath)
	t.Labels["__param_name"] = name
	if pool, ok := poolOf(name); ok {
		t.Labels["pool"] = pool
	}
	return t
}

// ServeMetrics handles rules.RunnerMetricsPath.
func (s *Runners) ServeMetrics(w http.ResponseWriter, r *http.Request) {
	name, read := r.URL.Query().Get("name"), s.readRunner
	if _, isSeat := poolOf(name); isSeat {
		read = s.readSeat
	} else if s.Store.Read().Runner(name) == nil {
		missing := problem.Missing("name", "no runner is named %.80q", name)
		missing.Remedy = "use a name from " + rules.RunnerTargetsPath
		refuse(w, r, missing)
		return
	}
	families, err := read(r.Context(), name)
	if err != nil {
		e := rpcerr.Unreachable(name)
		e.Message = input.Clip("read the metrics of "+name+": "+err.Error(), input.MaxDetail)
		refuse(w, r, e)
		return
	}
	promhttp.HandlerFor(fixed(families), promhttp.HandlerOpts{}).ServeHTTP(w, r)
}

func (s *Runners) readRunner(ctx context.Context, name string) ([]*dto.MetricFamily, error) {
	l := s.Links.Open(name)
	if l == nil {
		return nil, errNotConnected
	}
	if l.IsPilot { // a reading outside its seat would mislead the next leader
		return nil, errors.New("a pilot is read by its seat, such as POOL/1")
	}
	return fetch(ctx, l.Conn, exposition.CurrentPath)
}

func (s *Runners) readSeat(ctx context.Context, seat string) ([]*dto.MetricFamily, error) {
	seats := s.seats.Load()
	pilot := seats.pilotOf(seat)
	gauges, err := s.readPilot(ctx, seats, pilot)
	if ctx.Err() != nil { // the reader would miss the 0 of a new series
		return nil, ctx.Err()
	}
	if err == nil {
		gauges = append(gauges, infoOf(pilot))
	} else if record := s.Store.Read().Pilot(pilot); record != nil && record.GetReason() == "" && !record.GetGone() {
		return nil, err // only a pilot that leaves may be silent
	}
	return append(gauges, seats.show(seat, auth.Caller(ctx).Subject, time.Now())...), nil
}

func (s *Runners) readPilot(ctx context.Context, seats *seats, pilot string) ([]*dto.MetricFamily, error) {
	l := s.Links.Open(pilot)
	if l == nil {
		return nil, errNotConnected
	}
	return collect(ctx, seats, l)
}

func infoOf(pilot string) *dto.MetricFamily {
	return &dto.MetricFamily{Name: new(pilotInfo), Help: new("1, with the name of the seat's pilot as a label."), Type: dto.MetricType_GAUGE.Enum(),
		Metric: []*dto.Metric{{Label: []*dto.LabelPair{{Name: new("pilot"), Value: new(pilot)}}, Gauge: &dto.Gauge{Value: new(1.0)}}}}
}

// refuse does not count the request as a refused call: Prometheus has its failure in "up".
func refuse(w http.ResponseWriter, r *http.Request, e *problem.Error) {
	_ = connect.NewErrorWriter().Write(w, r, problem.Connect(e)) // the caller may have left
}
