package execution

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/gang"
	"skerry.internal/runnerd/internal/reach"
	"skerry.internal/sandbox/supervisor"
)

// gather is the rest of Engine.turn for a rank. It holds devices and a slot only while
// the gang is placed, and returns when all ranks may start.
func (g *Gangs) gather(x *live) turn {
	ctx, done := x.untilCancelled(g.open)
	defer done()
	x.rank.update(func(s *rankState) { s.turn = true })
	for ctx.Err() == nil {
		if s, _ := x.rank.get(); !s.placed {
			g.withdraw(x)
		}
		if s, ok := x.rank.await(ctx, func(s rankState) bool { return s.placed }); ok && g.hold(ctx, x, s.withdrawals) {
			return turnHeld
		}
		if x.free != nil {
			x.free()
			x.free = nil
		}
	}
	if g.open.Err() != nil {
		return turnClosed
	}
	return turnCancelled
}

// withdraw releases the devices of rank 0, which an earlier daemon may have acquired.
func (g *Gangs) withdraw(x *live) {
	if launcher, ok := g.launcher.(RankLauncher); ok {
		launcher.Withdraw(x.record.Id)
	}
	x.update(func(r *skerryv1.Execution) { r.Devices = nil })
	g.Announce()
}

// hold makes a rank ready and waits for the others. It gives up at the next withdrawal.
// It also returns true for a rank that is refused, which then fails to start.
func (g *Gangs) hold(ctx context.Context, x *live, withdrawals int) bool {
	ctx, done := context.WithCancel(ctx)
	defer done()
	go func() {
		x.rank.await(ctx, func(s rankState) bool { return s.withdrawals != withdrawals })
		done()
	}()
	g.acquire(ctx, x, false)
	if x.free = g.slots.admit(x, ctx.Done()); x.free == nil {
		return false
	}
	host, err := g.describeHost(ctx, x)
	if err == nil && x.launch.Rank.Size > 1 {
		var stop func()
		if stop, err = reach.Listen(ctx, host); err == nil {
			defer stop()
		}
	}
	if x.refused == nil && ctx.Err() == nil {
		x.refused = err
	}
	if x.refused != nil || err != nil {
		return x.refused != nil
	}
	x.rank.update(func(s *rankState) {
		if s.withdrawals == withdrawals {
			s.host = host
		}
		if x.launch.Rank.Size == 1 {
			s.hosts = []*skerryv1.RankHost{host}
		}
	})
	g.Announce()
	_, ok := x.rank.await(ctx, func(s rankState) bool { return s.hosts != nil })
	return ok
}

func (g *Gangs) describeHost(ctx context.Context, x *live) (*skerryv1.RankHost, error) {
	launcher, ok := g.launcher.(RankLauncher)
	if !ok {
		return nil, &RefusedError{Detail: "this runner cannot start the ranks of a gang"}
	}
	host, err := launcher.RankHost(ctx, x.record.Id, x.launch)
	if err == nil {
		host.Runner = x.record.Runner
	}
	return host, err
}

// enter begins or continues an execution's part in a gang, if it has one.
func (g *Gangs) enter(x *live) {
	if x.rank == nil {
		return
	}
	defer g.Announce()
	if !x.launch.leads() {
		return
	}
	record, need := x.snapshot(), &skerryv1.Held{}
	_ = proto.Unmarshal(x.launch.Rank.Need, need) // this runner encoded it
	self := &skerryv1.GangMember{ExecutionId: record.Id, Rank: &skerryv1.Rank{Runner: record.Runner, State: skerryv1.StateQueued}}
	head := gang.Open(g.logs.gangDir(record.Id), g.logLimits, &skerryv1.Gang{Id: record.Id, Agent: record.Agent,
		Members: []*skerryv1.GangMember{self}, Need: need, Network: x.launch.Network})
	state, _ := head.Get()
	x.rank.update(func(s *rankState) { s.head, s.placed = head, len(state.Members) > 1 })
	g.spawn(func() {
		defer close(x.rank.led)
		g.lead(x, head)
		if err := head.Close(); err != nil {
			g.log.Error("log of a gang not written", "execution", record.Id, "err", err)
		}
	})
}

// lead does for rank 0 what the coordinator does for the others: it reports the rank
// to the gang, and carries out the gang's decisions.
func (g *Gangs) lead(x *live, head *gang.Head) {
	var known *skerryv1.GangMember
	var check connectionCheck
	defer check.stop()
	for cancelled := x.cancelled; g.open.Err() == nil; {
		done := head.Done()
		s, moved := x.rank.get()
		if s.turn && s.hosts == nil {
			head.Offer(snapshotOf(x), x.launch.Devices == nil || time.Since(x.snapshot().Times.Accepted.AsTime()) >= g.reserveAfter)
		}
		state, changed := head.Get()
		if g.obey(x, state); done {
			return
		}
		check.follow(g.open, head)
		self := state.Members[0]
		report := g.report(x, self.Cursor)
		if reason, ok := x.cancelReason(); ok && cancelled != nil { // before the report, which may have its effect
			head.Cancel(reason)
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
		case <-g.open.Done():
		case <-time.After(pollEvery):
		}
	}
}

func snapshotOf(x *live) string {
	if tree := x.w.Head().Tree; !tree.IsZero() {
		return tree.String()
	}
	return skerryv1.NoSnapshot
}

// obey applies the gang's state to rank 0.
func (g *Gangs) obey(x *live, state *skerryv1.Gang) {
	s, _ := x.rank.get()
	if placed := len(state.Members) > 1; placed != s.placed {
		x.rank.update(func(s *rankState) {
			if s.placed = placed; !placed {
				s.host = nil
				s.withdrawals++
			}
		})
	}
	switch hosts := skerryv1.HostsOf(state); {
	case state.Stop != "":
		g.stop(x, state.Stop)
	case hosts != nil && s.hosts == nil:
		if err := g.start(x, hosts); err != nil {
			g.stop(x, "its runner cannot record its start")
		}
	}
}

// leave reports that an execution's command has ended or will not start. Rank 0 then waits
// for the rest of its gang. It returns false if the engine closes first.
func (g *Gangs) leave(x *live, exit supervisor.Exit) bool {
	if x.rank == nil {
		return true
	}
	x.rank.update(func(s *rankState) { s.exit, s.host = &exit, nil })
	if !x.launch.leads() {
		return true
	}
	if x.free != nil {
		x.free()
	}
	<-x.rank.led
	return g.open.Err() == nil
}

// conclude gives rank 0's final record the verdict of its gang.
func (g *Gangs) conclude(x *live, r *skerryv1.Execution) {
	if s, _ := x.rank.get(); s.head != nil {
		state, _ := s.head.Get()
		gang.Conclude(state, r)
		g.ended.WithLabelValues(r.State).Inc()
	}
}
