package gangs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// lostAfter is how long a runner may be unreachable before its ranks count as lost. With the
	// default grace of 5 s, the others end within 30 s.
	lostAfter   = 20 * time.Second
	callTimeout = 4 * time.Second
	retryAfter  = 200 * time.Millisecond
)

// contact counts how long calls to a runner have been failing. A pause of this process counts as one call.
type contact struct {
	links  links.Directory
	runner string
	failed time.Duration
}

// call pauses after an error, unless that is "not found".
func (c *contact) call(ctx context.Context, do func(context.Context, *links.Link) error) error {
	began, err := time.Now(), error(rpcerr.Unreachable(c.runner))
	if l := c.links.Get(c.runner); l != nil {
		limited, cancel := context.WithTimeout(ctx, min(callTimeout, lostAfter-c.failed+retryAfter))
		err = do(limited, l)
		cancel()
	}
	if err == nil || notFound(err) {
		c.failed = 0
		return err
	}
	pause.For(ctx, retryAfter)
	c.failed += min(time.Since(began), callTimeout+retryAfter)
	return err
}

func (c *contact) lost() bool { return c.failed >= lostAfter }

func notFound(err error) bool {
	return connect.IsWireError(err) && connect.CodeOf(err) == connect.CodeNotFound
}

// watch reads a gang's state until the gang has ended, or the runner of its rank 0 is lost.
func (d *Director) watch(ctx context.Context, g *gang) {
	head, over, known := contact{links: d.Links, runner: g.head}, notOver, uint64(0)
	for over == notOver && ctx.Err() == nil {
		err := head.call(ctx, func(call context.Context, l *links.Link) error {
			res, err := l.Gangs.GetGang(call, connect.NewRequest(&skerryv1.GetGangRequest{Id: g.id, KnownRevision: known}))
			if err == nil {
				known = res.Msg.GetGang().GetRevision()
				d.take(ctx, g, res.Msg.GetGang())
			}
			return err
		})
		switch {
		case notFound(err):
			over = ended
		case head.lost():
			over = headLost
			d.Logger.WarnContext(ctx, "rank lost", "execution", g.id, "rank", 0, "runner", g.head)
		case err != nil:
			d.update(func() { g.reachable = false })
		}
	}
	d.update(func() {
		g.over = over
		for _, end := range g.relays {
			end()
		}
	})
}

// take notes a gang's state, unless a later one is known, and keeps one relay for each member.
func (d *Director) take(ctx context.Context, g *gang, s *skerryv1.Gang) {
	d.mu.Lock()
	defer d.mu.Unlock()
	size := int(s.GetNeed().GetNodes())
	valid := size > 1 && size <= skerryv1.MaxNodes && (len(s.GetMembers()) == 1 || len(s.GetMembers()) == size)
	if !valid || g.over != notOver || g.reachable && s.GetRevision() <= g.state.GetRevision() {
		return
	}
	g.state, g.reachable = s, true
	d.chips.LearnSuperPods(s)
	d.wake()
	for id, end := range g.relays {
		if !isMember(s, id) {
			end()
		}
	}
	for _, m := range s.GetMembers()[1:] {
		if g.relays[m.GetExecutionId()] == nil && !m.GetDrained() {
			ctx, end := context.WithCancel(ctx)
			g.relays[m.GetExecutionId()] = end
			r := &relay{d: d, gang: g, member: m, alive: time.Now(), rank: contact{links: d.Links, runner: m.GetRank().GetRunner()}}
			d.running.Go(func() {
				r.run(ctx)
				end()
				d.update(func() { delete(g.relays, m.GetExecutionId()) })
			})
		}
	}
}

func isMember(s *skerryv1.Gang, id string) bool {
	return slices.ContainsFunc(s.GetMembers(), func(m *skerryv1.GangMember) bool { return m.GetExecutionId() == id })
}

// relay creates one rank, and copies its state and output to its gang.
type relay struct {
	d    *Director
	gang *gang
	// member is the last report that the gang has taken.
	member *skerryv1.GangMember
	rank   contact
	alive  time.Time
}

func (r *relay) run(ctx context.Context) {
	placed := r.member
	for done := false; !done && ctx.Err() == nil; {
		report, err := r.poll(ctx)
		if err != nil {
			report = r.explain(ctx, placed, err)
		}
		r.date(report)
		if report == nil || proto.Equal(report.GetMember(), r.member) {
			continue
		}
		if res, err := r.deliver(ctx, report); err != nil {
			pause.For(ctx, retryAfter)
		} else {
			r.member, done = report.GetMember(), res.GetDone()
			r.member.Cursor, r.member.Drained = res.GetCursor(), done
		}
	}
}

func (r *relay) poll(ctx context.Context) (report *skerryv1.RankReport, err error) {
	err = r.rank.call(ctx, func(ctx context.Context, l *links.Link) error {
		res, err := l.Gangs.PollRank(ctx, connect.NewRequest(&skerryv1.PollRankRequest{ExecutionId: r.member.GetExecutionId(), Cursor: r.member.GetCursor(), Known: r.member}))
		if err != nil {
			return err
		}
		if report = res.Msg.GetReport(); report.GetMember().GetExecutionId() != r.member.GetExecutionId() {
			return errors.New("the runner reported another execution")
		}
		return nil
	})
	return report, err
}

func (r *relay) deliver(ctx context.Context, report *skerryv1.RankReport) (*skerryv1.ReportRankResponse, error) {
	l := r.d.Links.Get(r.gang.head)
	if l == nil {
		return nil, rpcerr.Unreachable(r.gang.head)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	res, err := l.Gangs.ReportRank(ctx, connect.NewRequest(&skerryv1.ReportRankRequest{Id: r.gang.id, Report: report}))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// explain handles a poll that failed. It returns what the gang must know of that, or nil.
func (r *relay) explain(ctx context.Context, placed *skerryv1.GangMember, err error) *skerryv1.RankReport {
	r.d.mu.Lock()
	s := r.gang.state
	r.d.mu.Unlock()
	switch {
	case ctx.Err() != nil:
		return nil
	case r.rank.lost():
		r.d.Logger.WarnContext(ctx, "rank lost", "execution", r.gang.id, "rank", placed.GetRank().GetRank(), "runner", r.rank.runner)
		return r.lost(fmt.Sprintf("its runner was unreachable for %v", lostAfter))
	case notFound(err) && s.GetStarted():
		return r.lost("its runner has no record of it")
	case s.GetStarted():
		return nil
	case !notFound(err):
		return r.own(&skerryv1.Rank{State: skerryv1.StateQueued, WaitingFor: "its runner, which is not connected"})
	}
	if err = r.d.join(ctx, r.gang.key, s, placed); err == nil || ctx.Err() != nil {
		return nil
	}
	why := rpcerr.Relayed(err)
	if refuses(err) {
		r.d.update(func() { r.gang.refused[r.rank.runner] = why.Message })
	} else {
		r.d.Logger.InfoContext(ctx, "rank not created yet", "execution", r.gang.id, "runner", r.rank.runner, "error", err)
	}
	pause.For(ctx, time.Second)
	return r.own(&skerryv1.Rank{State: skerryv1.StateQueued, WaitingFor: "its files and environment: " + why.Message})
}

// own is a report that does not come from the rank's runner.
func (r *relay) own(rank *skerryv1.Rank) *skerryv1.RankReport {
	return &skerryv1.RankReport{From: r.member.GetCursor(), Member: &skerryv1.GangMember{ExecutionId: r.member.GetExecutionId(), Cursor: r.member.GetCursor(), Rank: rank}}
}

// date puts the end of a lost rank before the last sign of its life, because other ranks may fail
// as soon as it is gone. Its runner can report the loss too, after a restart.
func (r *relay) date(report *skerryv1.RankReport) {
	switch report.GetMember().GetRank().GetState() {
	case skerryv1.StateUnknown:
		report.EndedMsAgo = uint64((time.Since(r.alive) + time.Second).Milliseconds())
	case skerryv1.StateQueued, skerryv1.StateRunning:
		r.alive = time.Now()
	}
}

func (r *relay) lost(why string) *skerryv1.RankReport {
	rank := &skerryv1.Rank{State: skerryv1.StateUnknown, Verdict: &skerryv1.Verdict{Kind: skerryv1.VerdictLost, Detail: why}}
	if skerryv1.Terminal(r.member.GetRank().GetState()) { // only its files and the end of its output are lost
		rank = r.member.GetRank()
	}
	report := r.own(rank)
	report.Member.Drained = true
	return report
}
