package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"skerry.internal/internal/base/pause"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// ErrLeadershipLost is the cause of every context that ends with a tenure.
var ErrLeadershipLost = errors.New("this coordinator is no longer the leader")

const (
	// How long a new leader waits before it tries again what must be done first.
	prepareRetry = 100 * time.Millisecond
	// How long an orderly stop tries to hand leadership over.
	handOverWait = 2 * time.Second
)

// tenure is one time of leadership: from the moment on when all that was
// committed before is applied here, until leadership is lost.
type tenure struct {
	term uint64
	gate *readGate
	// Until gives a context that ends with ctx or with the tenure.
	Until func(ctx context.Context) (context.Context, context.CancelFunc)
}

func newTenure(ctx context.Context, node *Node, term uint64) *tenure {
	verify := newConfirmer(node, term).verify
	if node.Lone {
		// Nobody else could lead.
		verify = func() error { return nil }
	}
	return &tenure{term: term, gate: newReadGate(verify), Until: func(call context.Context) (context.Context, context.CancelFunc) {
		call, cancel := context.WithCancelCause(call)
		stop := context.AfterFunc(ctx, func() { cancel(ErrLeadershipLost) })
		return call, func() { stop(); cancel(nil) }
	}}
}

// Leadership tracks whether this coordinator leads, and runs the leader tasks while
// it does.
type Leadership struct {
	Node       *Node
	Logger     *slog.Logger
	Advertise  string
	Prepare    []func(context.Context) error // run in order before a tenure begins
	Tasks      []func(context.Context)       // run concurrently until it ends
	Gained     func()
	Lost       func()
	tenure     atomic.Pointer[tenure] // nil unless this coordinator serves calls itself
	handedOver atomic.Bool
}

// Leads reports whether this coordinator answers calls itself.
func (l *Leadership) Leads() bool { return l.tenure.Load() != nil }

// FollowLeadership begins and ends tenures until ctx ends. Raft waits until each
// change was taken from it, so that nothing here may wait for Raft for long.
func (l *Leadership) FollowLeadership(ctx context.Context) {
	var watchdog sync.WaitGroup
	defer watchdog.Wait()
	watchdog.Go(func() { l.Node.Stall.run(ctx, l.Logger, l.giveWay) })
	elected := false
	end := func() {}
	defer func() { end() }()
	for {
		select {
		case <-ctx.Done():
			return
		case elected = <-l.Node.changes:
		case <-l.Node.Stall.changed:
			if l.Node.Lone {
				continue // nobody else could lead meanwhile
			}
		case <-l.Node.restart:
		}
		end()
		end = func() {}
		if elected && (l.Node.Lone || !l.Node.Stall.Stalled.Load()) {
			end = l.beginTenure(ctx)
		}
	}
}

// beginTenure gets ready to lead in the background. The result ends the tenure,
// and waits until all that it started has ended.
func (l *Leadership) beginTenure(ctx context.Context) (end func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var work sync.WaitGroup
	work.Go(func() { l.serveTenure(ctx) })
	return func() {
		l.tenure.Store(nil)
		cancel(ErrLeadershipLost)
		l.Lost()
		work.Wait()
		l.tenure.Store(nil)
	}
}

func (l *Leadership) serveTenure(ctx context.Context) {
	term := l.Node.Raft.CurrentTerm()
	for {
		err := l.takeOffice(ctx)
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return
		}
		l.Logger.WarnContext(ctx, "leader is not ready yet", "term", term, "error", err)
		pause.For(ctx, prepareRetry)
		term = l.Node.Raft.CurrentTerm()
	}
	l.Gained()
	l.tenure.Store(newTenure(ctx, l.Node, term))
	if ctx.Err() != nil {
		l.tenure.Store(nil)
		return
	}
	l.Logger.InfoContext(ctx, "leading", "term", term)
	var work sync.WaitGroup
	for _, task := range l.Tasks {
		work.Go(func() { task(ctx) })
	}
	work.Wait()
	<-ctx.Done()
}

// takeOffice applies what was committed before, so that reads see every
// acknowledged change (I9), and puts the cluster's records right.
func (l *Leadership) takeOffice(ctx context.Context) error {
	if err := l.Node.Wait(ctx, l.Node.Raft.Barrier(recoveryTimeout)); err != nil {
		return fmt.Errorf("apply what was committed: %w", err)
	}
	for _, step := range l.Prepare {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// SayLineage commits which state this leader has, so that whoever has another
// learns of it before it can lead.
func (l *Leadership) SayLineage(ctx context.Context) error {
	if err := l.CheckDiverged(); err != nil || l.Node.Lone {
		return err
	}
	_, err := l.Node.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_RaiseVersion{RaiseVersion: &raftlogv1.RaiseVersion{Version: l.Node.Read().ActiveVersion()}}})
	return err
}

// HandOver lets another coordinator lead before this one stops, so that nobody
// has to notice its absence.
func (l *Leadership) HandOver(ctx context.Context) {
	if l.Node.Lone || l.Node.Raft.State() != raft.Leader || len(l.Node.Servers()) < 2 || l.handedOver.Swap(true) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handOverWait)
	defer cancel()
	if err := l.Node.Wait(ctx, l.Node.Raft.LeadershipTransfer()); err != nil {
		l.Logger.WarnContext(ctx, "hand leadership over", "error", err)
	}
}

// giveWay asks for another leader when this one's disk is stalled. Raft takes it
// up when the disk answers; until then only the silence of this one helps.
func (l *Leadership) giveWay() {
	if !l.Node.Lone && l.Node.Raft.State() == raft.Leader {
		l.Node.Raft.LeadershipTransfer()
	}
}

// Confirm fails unless a majority still follows this coordinator.
func (l *Leadership) Confirm(ctx context.Context) error {
	if l.ConfirmedTenure(ctx) == nil {
		return errDeposed
	}
	return nil
}

// CheckDiverged fails if this coordinator no longer applies the cluster's log.
func (l *Leadership) CheckDiverged() error {
	if l.Node.Diverged.told() {
		return ErrDiverged
	}
	return nil
}

// LeaderPoll is the interval between checks for a leader.
const LeaderPoll = 20 * time.Millisecond

// ConfirmedTenure gives the tenure that is certainly the present one, else nil.
func (l *Leadership) ConfirmedTenure(ctx context.Context) *tenure {
	t := l.tenure.Load()
	if t == nil || t.gate.pass(ctx) != nil || l.tenure.Load() != t {
		return nil
	}
	return t
}

// AwaitLeader waits until some coordinator leads that this one can tell the
// address of, and gives that. It may be this one.
func (l *Leadership) AwaitLeader(ctx context.Context) (endpoint string, err error) {
	for {
		if endpoint := l.LeaderEndpoint(); endpoint != "" {
			return endpoint, nil
		}
		if !pause.For(ctx, LeaderPoll) {
			return "", context.Cause(ctx)
		}
	}
}

// LeaderEndpoint is where the leader's API is; "": it is not known.
func (l *Leadership) LeaderEndpoint() string {
	if l.Leads() {
		return l.Advertise
	}
	_, id := l.Node.Raft.LeaderWithID()
	if id == "" || id == l.Node.ID {
		return ""
	}
	return cmp.Or(l.Node.NotedEndpoints()[string(id)], l.Node.Read().Member(string(id)).GetEndpoint())
}

// AwaitTenure waits until this coordinator answers calls itself.
func (l *Leadership) AwaitTenure(ctx context.Context) error {
	for !l.Leads() {
		if !pause.For(ctx, time.Millisecond) {
			return fmt.Errorf("wait for leadership: %w", ctx.Err())
		}
	}
	return nil
}
