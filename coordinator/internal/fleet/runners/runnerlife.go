package runners

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	defaultDrain = time.Hour
	maxDrain     = 7 * 24 * time.Hour
	maxReason    = 256
)

// CordonRunner implements RunnerServiceHandler.
func (s *Service) CordonRunner(ctx context.Context, req *connect.Request[skerryv1.CordonRunnerRequest]) (*connect.Response[skerryv1.CordonRunnerResponse], error) {
	r, err := s.schedule(ctx, &raftlogv1.ScheduleRunner{Name: req.Msg.GetRunner(), Schedule: skerryv1.RunnerCordoned, Reason: req.Msg.GetReason()})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.CordonRunnerResponse{Runner: r}), nil
}

// UncordonRunner implements RunnerServiceHandler.
func (s *Service) UncordonRunner(ctx context.Context, req *connect.Request[skerryv1.UncordonRunnerRequest]) (*connect.Response[skerryv1.UncordonRunnerResponse], error) {
	r, err := s.schedule(ctx, &raftlogv1.ScheduleRunner{Name: req.Msg.GetRunner()})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.UncordonRunnerResponse{Runner: r}), nil
}

// DrainRunner implements RunnerServiceHandler.
func (s *Service) DrainRunner(ctx context.Context, req *connect.Request[skerryv1.DrainRunnerRequest]) (*connect.Response[skerryv1.DrainRunnerResponse], error) {
	if req.Msg.GetWaitMs() > input.MaxWaitMS {
		return nil, problem.Limit("waitMs", "30000 ms", "use a shorter wait, and follow progress with skerry runner list")
	}
	drain, err := s.newDrain(req.Msg)
	if err != nil {
		return nil, err
	}
	if drain.Migration, err = s.newMigration(ctx, req.Msg); err != nil {
		return nil, err
	}
	r, err := s.schedule(ctx, &raftlogv1.ScheduleRunner{Name: req.Msg.GetRunner(), Schedule: skerryv1.RunnerDraining, Reason: req.Msg.GetReason(), Drain: drain})
	if err != nil {
		return nil, err
	}
	wait, cancel := context.WithTimeout(ctx, time.Duration(req.Msg.GetWaitMs())*time.Millisecond)
	defer cancel()
	for r.GetSchedule() == skerryv1.RunnerDraining {
		changed := s.Store.ChangedIn(state.Fleet)
		r = s.apiRunner(s.Store.Read().Runner(req.Msg.GetRunner()))
		if r.GetSchedule() == skerryv1.RunnerDraining && !task.AwaitChange(wait, changed, task.Debounce) {
			break
		}
	}
	return connect.NewResponse(&skerryv1.DrainRunnerResponse{Runner: r}), ctx.Err()
}

func (s *Service) newDrain(req *skerryv1.DrainRunnerRequest) (*raftlogv1.Drain, error) {
	now, deadline := s.Store.Now(), defaultDrain
	if req.DeadlineS != nil {
		deadline = time.Duration(req.GetDeadlineS()) * time.Second
	}
	if deadline > maxDrain {
		return nil, problem.Limit("deadlineS", "604800 seconds", "use a shorter deadline, or cordon the runner")
	}
	drain := &raftlogv1.Drain{Id: ids.New(ids.Drain, 0, now).String(), Started: timestamppb.New(now),
		Deadline: timestamppb.New(now.Add(deadline)), LeaveRunning: req.GetLeaveRunning()}
	if known := s.Store.Read().Runner(req.GetRunner()); known.GetSchedule() == skerryv1.RunnerDraining {
		drain.Started = known.GetDrain().GetStarted()
	}
	return drain, nil
}

func (s *Service) schedule(ctx context.Context, op *raftlogv1.ScheduleRunner) (*skerryv1.Runner, error) {
	if len(op.GetReason()) > maxReason {
		return nil, problem.Limit("reason", "256 bytes", "shorten it")
	}
	if view := s.Store.Read(); view.Runner(op.GetName()) == nil {
		return nil, routing.UnknownRunner(view, auth.Caller(ctx), op.GetName(), "runner")
	}
	answer, err := s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_ScheduleRunner{ScheduleRunner: op}})
	if err != nil {
		return nil, err
	}
	return s.apiRunner(answer.GetRunner()), nil
}

const (
	// drainPoll is how often a runner that is being drained is asked what runs.
	drainPoll    = time.Second
	drainMoment  = 100 * time.Millisecond
	drainAsk     = 5 * time.Second
	cancelledFor = time.Minute
)

// Drainer completes the drains of runners.
type Drainer struct {
	Store    statestore.Store
	Links    links.Directory
	Migrator migrator
	// Borrowers names the runners that still read images from a lender, or returns "".
	Borrowers func(lender string) string
	// Held counts a runner's visitors and its executions in the leader's queue. The drain waits for left, and not for
	// elsewhere. With a reason, it cancels the executions that no other runner could run.
	Held   func(ctx context.Context, runner, reason string) (left, elsewhere, cancelled uint32, err error)
	Logger *slog.Logger

	// checked has the link over which each drained runner was last checked for work that its drain missed.
	checked map[string]*links.Link
}

// DrainRunners is a leader task: it brings every drain to its end. What it has
// come to is in the state, so that the next leader goes on.
func (d *Drainer) DrainRunners(ctx context.Context) {
	defer d.Migrator.Retain(nil)
	d.checked = map[string]*links.Link{}
	for {
		changed := d.Store.ChangedIn(state.Fleet)
		busy := d.advanceDrains(ctx)
		if pending := d.endMissedWork(ctx); busy || pending {
			if !pause.For(ctx, drainPoll) {
				return
			}
			continue
		}
		if !task.AwaitChange(ctx, changed, drainMoment) {
			return
		}
	}
}

func (d *Drainer) advanceDrains(ctx context.Context) (busy bool) {
	var all sync.WaitGroup
	draining := map[string]bool{}
	defer d.Migrator.Retain(draining)
	defer all.Wait()
	for _, r := range d.Store.Read().Runners() {
		if r.GetSchedule() == skerryv1.RunnerDraining {
			busy, draining[r.GetDrain().GetId()] = true, true
			all.Go(func() { d.advanceDrain(ctx, r, d.Store.Now()) })
		}
	}
	return busy
}

// advanceDrain looks at one drain and takes its next step.
func (d *Drainer) advanceDrain(ctx context.Context, r *raftlogv1.Runner, now time.Time) {
	drain := proto.CloneOf(r.GetDrain())
	if strings.HasPrefix(drain.GetDetail(), awaitingBorrowers) {
		drain.Detail = ""
	}
	deadline := drain.GetDeadline().AsTime()
	past := !now.Before(deadline)
	if routing.Migrating(r) {
		d.advanceMigration(ctx, r, drain, now)
		return
	}
	instances, done := d.awaitInstances(ctx, r, drain, now)
	if !done {
		_, _ = d.countLive(ctx, r.GetName(), false) // for ListRunners
		return
	}
	cancel := past && !drain.GetLeaveRunning()
	work, err := d.countLive(ctx, r.GetName(), cancel)
	left, asked := work.live, drain.GetCancelled() > 0
	drain.Cancelled += work.cancelled
	switch {
	case err == nil && left == 0:
		drain.Detail = "no executions remain"
		if drain.GetCancelled() > 0 {
			drain.Detail = fmt.Sprintf("the deadline cancelled %d executions; none remain", drain.GetCancelled())
		}
	case err != nil && past && !mayRespondSoon(r, now):
		drain.Detail = missedDeadline + executionsUnknown
	case err != nil:
		return
	case past && drain.GetLeaveRunning():
		drain.Left, drain.Detail = left, fmt.Sprintf("the deadline passed; %d executions continue", left)
	case past && !asked:
		// Of a runner that does not tell how many it cancelled: those that it has.
		drain.Cancelled = max(drain.GetCancelled(), left)
		d.commitDrain(ctx, r, skerryv1.RunnerDraining, drain)
		return
	case past && now.After(deadline.Add(cancelledFor)):
		drain.Left, drain.Detail = left, fmt.Sprintf("the deadline cancelled %d executions; %d have not ended", drain.GetCancelled(), left)
	default:
		return
	}
	if work.elsewhere > 0 {
		drain.Detail += fmt.Sprintf("; %d commands of its agents run on other runners or wait for them, and those that wait start only while it is up", work.elsewhere)
	}
	if !d.awaitBorrowers(ctx, r, drain, past) {
		return
	}
	drain.Ended, drain.Detail = timestamppb.New(now), migrationDetail(drain.GetMigration())+instances+drain.GetDetail()
	d.commitDrain(ctx, r, skerryv1.RunnerDrained, drain)
}

func (d *Drainer) commitDrain(ctx context.Context, r *raftlogv1.Runner, schedule string, drain *raftlogv1.Drain) {
	_, err := d.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_ScheduleRunner{ScheduleRunner: &raftlogv1.ScheduleRunner{
		Name: r.GetName(), Schedule: schedule, Reason: r.GetScheduleReason(), Drain: drain, DrainId: drain.GetId()}}})
	if err != nil && ctx.Err() == nil {
		d.Logger.WarnContext(ctx, "commit drain", "runner", r.GetName(), "error", err)
		return
	}
	d.Logger.InfoContext(ctx, "drain", "runner", r.GetName(), "schedule", schedule, "cancelled", drain.GetCancelled(), "left", drain.GetLeft(), "detail", drain.GetDetail())
}

// drainWork counts the executions of a draining runner.
type drainWork struct {
	// live are those that the drain waits for.
	live uint32
	// elsewhere are those that the runner holds, and that other runners run or will run.
	elsewhere uint32
	cancelled uint32
}

// countLive asks a runner how many executions have not ended, and counts with
// them those calls that may still start one. With cancel it ends them all first,
// and tells how many it told so that had not been told before.
func (d *Drainer) countLive(ctx context.Context, name string, cancel bool) (drainWork, error) {
	l := d.Links.Get(name)
	if l == nil {
		return drainWork{}, rpcerr.Unreachable(name)
	}
	// First: a call counted here is either over when the runner is asked, and its
	// execution counted there, or it is refused.
	starting := l.Starting.Load()
	ctx, stop := context.WithTimeout(ctx, drainAsk)
	defer stop()
	req := &skerryv1.CountLiveRequest{Cancel: cancel}
	if cancel {
		req.Reason = "the runner is drained"
	}
	// Before the runner is asked, because a held execution can become its own.
	held, elsewhere, cancelled, err := d.Held(ctx, name, req.GetReason())
	if err != nil {
		return drainWork{}, err
	}
	res, err := l.Control.CountLive(ctx, connect.NewRequest(req))
	if err != nil {
		return drainWork{}, err
	}
	live := cmp.Or(res.Msg.GetLive(), held, uint32(starting))
	l.Live.Store(live)
	return drainWork{live: live, elsewhere: elsewhere, cancelled: cancelled + res.Msg.GetCancelled()}, nil
}
