package ranks

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/gang"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/sandbox/supervisor"
)

// leader is rank 0 of several. It is the execution's live.Gate and live.Group.
type leader struct {
	*rank
	// done is closed when it has stopped leading.
	done chan struct{}
}

// Enter opens the gang's state, and begins to lead.
func (l *leader) Enter() {
	x, cfg := l.x, &l.gangs.cfg
	need := &skerryv1.Held{}
	_ = proto.Unmarshal(x.Launch.Rank.Need, need) // this runner encoded it
	self := &skerryv1.GangMember{ExecutionId: x.ID, Rank: &skerryv1.Rank{Runner: l.runner, State: skerryv1.StateQueued}}
	head := gang.Open(l.dir(), cfg.LogLimits, &skerryv1.Gang{Id: x.ID, Agent: x.Agent, Members: []*skerryv1.GangMember{self}, Need: need, Network: x.Launch.Network})
	state, _ := head.Get()
	l.update(func(s *rankState) { s.head, s.placed = head, len(state.Members) > 1 })
	cfg.Go(func() {
		defer close(l.done)
		l.lead(cfg.Open, head)
		if err := head.Close(); err != nil {
			cfg.Log.Error("log of a gang not written", "execution", x.ID, "err", err)
		}
	})
	l.rank.Enter()
}

// lead does for rank 0 what the coordinator does for the others: it reports the rank
// to the gang, and carries out the gang's decisions.
func (l *leader) lead(ctx context.Context, head *gang.Head) {
	var known *skerryv1.GangMember
	var check connectionCheck
	defer check.stop()
	for cancelled := l.x.Process.Stopping(); ctx.Err() == nil; {
		done := head.Done()
		s, moved := l.get()
		if s.turn && s.hosts == nil {
			l.offer(head)
		}
		state, changed := head.Get()
		l.obey(state)
		if done {
			return
		}
		check.follow(ctx, head)
		self := state.Members[0]
		report := l.report(self.Cursor)
		if stop, ok := l.x.Process.StopRequest(); ok && cancelled != nil { // before the report, which may have its effect
			head.Cancel(stop.Reason)
			cancelled = nil
		}
		if !self.Drained && isNews(report, known) {
			head.Report(report)
			known = report.Member
			continue
		}
		select {
		case <-moved:
		case <-changed:
		case <-cancelled:
		case <-ctx.Done():
		case <-time.After(pollEvery):
		}
	}
}

// offer gives the gang the snapshot that the other ranks need.
func (l *leader) offer(head *gang.Head) {
	snapshot := skerryv1.NoSnapshot
	if tree := l.x.Workspace.Head().Tree; !tree.IsZero() {
		snapshot = tree.String()
	}
	head.Offer(snapshot, l.x.Launch.Devices == nil || time.Since(l.x.Accepted()) >= l.gangs.cfg.ReserveAfter)
}

// obey applies the gang's state to rank 0.
func (l *leader) obey(state *skerryv1.Gang) {
	s, _ := l.get()
	if placed := len(state.Members) > 1; placed != s.placed {
		l.update(func(s *rankState) {
			s.placed = placed
			if !placed {
				s.host = nil
				s.withdrawals++
			}
		})
	}
	switch hosts := skerryv1.HostsOf(state); {
	case state.Stop != "":
		l.stop(supervised.Stop{Reason: state.Stop})
	case hosts != nil && s.hosts == nil:
		if err := l.start(hosts); err != nil {
			l.stop(supervised.Stop{Reason: "its runner cannot record its start"})
		}
	}
}

// Leave waits for the rest of the gang.
func (l *leader) Leave(exit supervisor.Exit) bool {
	l.rank.Leave(exit)
	l.FreeSlot()
	<-l.done
	return l.gangs.cfg.Open.Err() == nil
}

// head returns nil before Enter.
func (l *leader) head() *gang.Head {
	s, _ := l.get()
	return s.head
}

func (l *leader) Describe(r *skerryv1.Execution) {
	if head := l.head(); head != nil && r.Ranks == nil {
		state, _ := head.Get()
		gang.Describe(state, r)
	}
}

func (l *leader) Conclude(r *skerryv1.Execution) {
	state, _ := l.head().Get()
	gang.Conclude(state, r)
	l.gangs.ended.WithLabelValues(r.State).Inc()
}

func (l *leader) LogSize() (uint64, bool) {
	if head := l.head(); head != nil {
		return head.LogSize(), true
	}
	return 0, false
}

func (l *leader) Kill(reason string) {
	if head := l.head(); head != nil {
		head.Kill(reason)
	}
}
