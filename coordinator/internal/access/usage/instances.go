package usage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// agentSet has the agents whose instances and images count for a quota. Those of an agent that
// is being purged do not, like its workspaces.
func agentSet(view state.Reader, q *skerryv1.Quota) map[string]bool {
	agents := map[string]bool{}
	for _, name := range agentsUnder(view, q) {
		agents[name] = view.Agent(name).GetDeletion() == ""
	}
	return agents
}

// instancesUsed sums what the connected runners last reported for a quota's agents.
func instancesUsed(view state.Reader, runners links.Directory, q *skerryv1.Quota) (live uint32, diskBytes uint64) {
	agents := agentSet(view, q)
	for _, l := range runners.All() {
		n, bytes := links.Sum(l.Census.Report(), agents)
		live, diskBytes = live+n, diskBytes+bytes
	}
	return live, diskBytes
}

// liveInstanceBytes sums the writable layers and images of some agents. Reports lag behind
// deletions, so it asks the runners that have any of the caller's, and some that have the others'.
func (g *Guard) liveInstanceBytes(ctx context.Context, agents map[string]bool, caller string) uint64 {
	var sum, others atomic.Uint64
	task.Each(g.Links.All(), links.MaxConcurrent, func(_ int, l *links.Link) {
		report := l.Census.Report()
		_, own := links.Sum(report, map[string]bool{caller: true})
		_, all := links.Sum(report, agents)
		if own > 0 || all > 0 && others.Add(1) <= maxAsked {
			if current, err := l.MeasureInstances(ctx, caller); err == nil {
				report = current
			}
		}
		_, bytes := links.Sum(report, agents)
		sum.Add(bytes)
	})
	return sum.Load()
}

// instanceBytes returns what the connected runners last reported of each agent's writable layers and images.
func instanceBytes(view state.Reader, runners links.Directory) map[string]uint64 {
	bytes := map[string]uint64{}
	for _, l := range runners.All() {
		for _, a := range l.Census.Report().GetAgents() {
			if view.Agent(a.GetAgent()).GetDeletion() == "" {
				bytes[a.GetAgent()] += a.GetDiskBytes()
			}
		}
	}
	return bytes
}

// AdmitInstance returns an error if the caller is at a limit of instances. If it has a
// limit, release is not nil, and other starts under that limit wait for it. members names the
// instance's group and counts its live instances; it is called only at a limit.
func (g *Guard) AdmitInstance(ctx context.Context, members func() (group string, live int)) (release func(), err error) {
	view := g.Store.Read()
	records := applicable(view, auth.Caller(ctx).Agent)
	slices.SortFunc(records, func(a, b *raftlogv1.Record) int { return cmp.Compare(a.GetName(), b.GetName()) }) // the order of locks
	var unlocks []func()
	unlockAll := func() {
		for _, unlock := range unlocks {
			unlock()
		}
	}
	for _, record := range records {
		q := quotaOf(record)
		if q.Instances == nil {
			continue
		}
		unlock, err := g.starts.Lock(ctx, record.GetName())
		if err == nil {
			unlocks, release = append(unlocks, unlock), unlockAll
			err = g.checkInstances(ctx, q, agentSet(view, q), members)
		}
		if err != nil {
			unlockAll()
			return nil, err
		}
	}
	return release, nil
}

// checkInstances asks the runners only if their last reports leave a doubt.
func (g *Guard) checkInstances(ctx context.Context, q *skerryv1.Quota, agents map[string]bool, members func() (string, int)) error {
	var hosts []*links.Link
	var most uint32
	for _, l := range g.Links.All() {
		if n := l.Census.LiveOf(agents); n > 0 {
			hosts, most = append(hosts, l), most+n
		}
	}
	if most < q.GetInstances() {
		return nil
	}
	var live atomic.Uint32
	task.Each(hosts, links.MaxConcurrent, func(_ int, l *links.Link) {
		report, err := l.CountInstances(ctx)
		n, _ := links.Sum(report, agents)
		if err != nil {
			n = l.Census.LiveOf(agents)
		}
		live.Add(n)
	})
	if live.Load() < q.GetInstances() {
		return nil
	}
	limit := fmt.Sprintf("%d instances", q.GetInstances())
	e := problem.New(connect.CodeResourceExhausted, problem.QuotaExceeded, "stop or delete an instance, or ask an admin to raise the quota",
		"%s has used %d of its quota of %s", ownerOf(q), live.Load(), limit)
	e.Limit = ownerOf(q) + ": " + limit
	group, begun := members()
	if begun == 0 || begun >= int(q.GetInstances()) {
		return e
	}
	if g.lend(q, auth.Caller(ctx).Subject+" "+group, live.Load()) {
		return nil
	}
	e.Reason, e.Remedy = problem.LimitExceeded, "wait until another group has ended"
	return e.Retry()
}

// lend lets one group at a time exceed a quota, or else all could wait for their next member. It needs the quota's lock.
func (g *Guard) lend(q *skerryv1.Quota, group string, live uint32) bool {
	if live == q.GetInstances() {
		g.borrowers.Delete(ownerOf(q))
	}
	borrower, _ := g.borrowers.LoadOrStore(ownerOf(q), group)
	return borrower == group && int(live) < instancerecord.GroupCeiling(int(q.GetInstances()))
}
