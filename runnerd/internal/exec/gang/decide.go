package gang

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/linux/exitcause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxRefreshes limits how often a gang waits for new copies of a workspace that keeps changing.
const maxRefreshes = 16

// place keeps the members that stay, with what they have reported.
func place(g *skerryv1.Gang, members []*skerryv1.GangMember) {
	next := g.Members[:1:1]
	for i, m := range members {
		if i+1 < len(g.Members) && g.Members[i+1].ExecutionId == m.GetExecutionId() {
			next = append(next, g.Members[i+1])
			continue
		}
		next = append(next, &skerryv1.GangMember{ExecutionId: m.GetExecutionId(), Snapshot: m.GetSnapshot(),
			Rank: &skerryv1.Rank{Rank: uint32(i + 1), Runner: m.GetRank().GetRunner(), State: skerryv1.StateQueued, WaitingFor: "its files and environment"}})
	}
	g.Members, g.WaitingFor = next, ""
	g.Placements++
}

// refuse stops a gang for a reason that is no rank's.
func refuse(g *skerryv1.Gang, why *skerryv1.Verdict) {
	if g.Stop == "" {
		m := g.Members[0]
		g.Stop, g.Cause = why.GetDetail(), proto.Uint32(0)
		m.Rank.State, m.Rank.Verdict, m.Drained = skerryv1.StateFailed, why, true
	}
}

// decide starts a gang whose ranks are all ready, and stops one whose rank has failed.
// Before the start, the coordinator replaces a rank that was cancelled or lost.
func decide(g *skerryv1.Gang) {
	for i, m := range g.Members {
		state := m.Rank.State
		if g.Stop == "" && (state == skerryv1.StateFailed || (g.Started || i == 0) && skerryv1.Terminal(state) && state != skerryv1.StateCompleted) {
			g.Stop, g.Cause = fmt.Sprintf("rank %d failed", i), proto.Uint32(uint32(i))
		}
	}
	some := func(f func(*skerryv1.GangMember) bool) bool { return slices.ContainsFunc(g.Members, f) }
	if hosts := readyHosts(g); hosts != nil && hosts[0].CheckPort == 0 { // otherwise Head.Checked starts it
		g.Started = true
	}
	if g.Started && !some(func(m *skerryv1.GangMember) bool { return m.Rank.State == skerryv1.StateQueued }) {
		for _, m := range g.Members { // they are large, and no rank needs them any more
			m.Host = nil
		}
	}
}

// Describe adds the ranks to the record of a gang that has not ended, and what it waits for.
func Describe(g *skerryv1.Gang, r *skerryv1.Execution) {
	var waiting []*skerryv1.Rank
	for _, m := range g.Members {
		r.Ranks = append(r.Ranks, proto.CloneOf(m.Rank))
		if m.Host == nil && m.Rank.WaitingFor != "" {
			waiting = append(waiting, m.Rank)
		}
	}
	switch {
	case r.State != skerryv1.StateQueued || g.Snapshot == "":
	case len(g.Members) == 1:
		r.WaitingFor = cmp.Or(g.WaitingFor, "the coordinator to choose its runners")
	case len(waiting) == 0:
		r.WaitingFor = "its ranks to start"
	default:
		r.WaitingFor = fmt.Sprintf("rank %d on %s, which waits for %s", waiting[0].Rank, waiting[0].Runner, waiting[0].WaitingFor)
		if len(waiting) > 1 {
			r.WaitingFor += fmt.Sprintf(" (%d of %d ranks wait)", len(waiting), len(g.Members))
		}
	}
}

// Conclude turns the final record of rank 0 into that of the gang.
func Conclude(g *skerryv1.Gang, r *skerryv1.Execution) {
	r.Ranks = finalRanks(g, r)
	switch first := firstFailure(g, r.Ranks); {
	case !slices.ContainsFunc(r.Ranks, func(rank *skerryv1.Rank) bool { return rank.State != skerryv1.StateCompleted }):
	case first == nil && r.State == skerryv1.StateCancelled:
	case first == nil:
		r.State, r.Verdict = skerryv1.StateCancelled, &skerryv1.Verdict{Kind: skerryv1.VerdictCancelled, Detail: g.Stop}
	case first.Rank == 0 && !g.Started:
		r.State, r.Verdict = first.State, proto.CloneOf(first.Verdict)
	default:
		r.State, r.Verdict = first.State, proto.CloneOf(cmp.Or(first.Verdict, &skerryv1.Verdict{Kind: skerryv1.VerdictLost}))
		r.Verdict.Rank = &first.Rank
		r.Verdict.Detail = strings.TrimSuffix(fmt.Sprintf("rank %d on %s failed first: %s", first.Rank, first.Runner, r.Verdict.Detail), ": ")
	}
}

func finalRanks(g *skerryv1.Gang, r *skerryv1.Execution) (ranks []*skerryv1.Rank) {
	for i, m := range g.Members {
		rank := proto.CloneOf(m.Rank)
		switch rank.WaitingFor = ""; {
		case i == 0 && (g.Started || rank.State != skerryv1.StateFailed || r.State != skerryv1.StateCancelled): // unless the gang was refused
			rank.State, rank.Verdict = r.State, r.Verdict
		case skerryv1.Terminal(rank.State):
		case g.Started:
			rank.State, rank.Verdict = skerryv1.StateUnknown, &skerryv1.Verdict{Kind: skerryv1.VerdictLost, Detail: "no coordinator reported its end"}
		default:
			rank.State, rank.Verdict = skerryv1.StateCancelled, &skerryv1.Verdict{Kind: skerryv1.VerdictCancelled, Detail: "cancelled before it started"}
		}
		ranks = append(ranks, rank)
	}
	return ranks
}

// firstFailure returns nil if the gang was cancelled before any rank failed. It goes by the time
// of each end, because a rank that loses its peer can be reported before that peer.
func firstFailure(g *skerryv1.Gang, ranks []*skerryv1.Rank) (first *skerryv1.Rank) {
	if g.Stop != "" && g.Cause == nil {
		return nil
	}
	first = ranks[g.GetCause()]
	if (g.GetCause() == 0 || abandoned(first)) && slices.ContainsFunc(ranks, abandoned) {
		return &skerryv1.Rank{Runner: ranks[0].Runner, State: skerryv1.StateUnknown,
			Verdict: &skerryv1.Verdict{Kind: skerryv1.VerdictLost, Detail: "its runner was unreachable, so the other ranks were stopped"}}
	}
	for _, rank := range ranks {
		failed := rank.State == skerryv1.StateFailed || rank.State == skerryv1.StateUnknown
		if g.Started && failed && rank.Ended != nil && rank.Ended.AsTime().Before(first.Ended.AsTime()) {
			first = rank
		}
	}
	return first
}

// ReasonHeadLost is the Verdict.reason of exitcause.HeadLost.
const ReasonHeadLost = "HEAD_LOST"

// abandoned reports whether a rank was stopped because no coordinator could reach rank 0.
func abandoned(r *skerryv1.Rank) bool {
	v := r.GetVerdict()
	if v.GetReason() != "" {
		return v.GetReason() == ReasonHeadLost
	}
	cause, _ := exitcause.OfReleased(v.GetKind(), v.GetDetail())
	return cause == exitcause.HeadLost
}
