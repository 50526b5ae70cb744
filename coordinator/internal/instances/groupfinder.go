package instances

import (
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/routing"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// groupFinder asks the runners for one group. It ignores the token's scope, because the group is the agent's.
type groupFinder struct {
	lister Lister
	key    agentKey
	// last is where this leader last sent a member, or the zero value.
	last sentMember
}

// sentMember is a start that a runner's report may lack.
type sentMember struct {
	runner string
	// doubtful says that the call broke off, so the runner may yet start it.
	doubtful bool
}

// find returns the group's runner, which may be unreachable, or "" if the group does not exist.
func (f groupFinder) find(ctx context.Context) (string, error) {
	view := f.lister.Store.Read()
	likely, others := f.candidates(view)
	found, silent, err := f.ask(ctx, likely)
	switch {
	case err != nil:
		return "", err
	case len(found) > 0:
		return f.only(found)
	case len(silent) > 0:
		return silent[0], nil
	case f.last.doubtful && slices.Contains(likely, f.last.runner):
		return f.last.runner, nil
	}
	found, silent, err = f.ask(ctx, others)
	switch {
	case err != nil:
		return "", err
	case len(found) > 0:
		return f.only(found)
	}
	for _, name := range silent {
		if f.mayHave(view.Runner(name)) {
			return "", problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "retry after the runner reconnects or an admin removes it",
				"runner %q is unreachable and may have members of group %.64q", name, f.key.name).Retry()
		}
	}
	return "", nil
}

// candidates returns the runners that are known to have had the group, and the others that the agent may use.
func (f groupFinder) candidates(view state.Reader) (likely, others []string) {
	for _, r := range view.Runners() {
		name := r.GetName()
		switch census := f.lister.Links.Census(name); {
		case r.GetStorageOnly() || view.Pilot(name).GetGone():
		case name == f.last.runner || census.HasGroup(f.key.agent, f.key.name):
			likely = append(likely, name)
		case census == nil || census.HasGuest(f.key.agent):
			others = append(others, name)
		}
	}
	return likely, others
}

// ask returns the runners that have a member, and those that did not respond.
func (f groupFinder) ask(ctx context.Context, runners []string) (found, silent []string, err error) {
	var asked []*raftlogv1.Workspace
	for _, name := range runners {
		asked = append(asked, &raftlogv1.Workspace{Agent: f.key.agent, Runner: name})
	}
	found, silent, err = routing.FanOut(ctx, asked, true, func(ctx context.Context, at *raftlogv1.Workspace) (string, error) {
		page, err := f.lister.page(ctx, at, &skerryv1.ListInstancesRequest{Group: f.key.name, Limit: 1})
		if err != nil || page.Msg.GetTotal() == 0 {
			return "", err
		}
		return at.GetRunner(), nil
	})
	return slices.DeleteFunc(found, func(name string) bool { return name == "" }), silent, err
}

// only refuses a group that was started again while its runner was given up.
func (f groupFinder) only(found []string) (string, error) {
	if len(found) == 1 {
		return found[0], nil
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.NoRunner, "delete those on one of the runners, or use another group",
		"group %.64q has members on runners %q and %q, which cannot reach each other", f.key.name, found[0], found[1])
	e.Field = "spec.group"
	return "", e
}

// mayHave reports whether a new group must wait for a runner that did not respond.
func (f groupFinder) mayHave(r *raftlogv1.Runner) bool {
	if census := f.lister.Links.Census(r.GetName()); census != nil {
		return census.HasGroup(f.key.agent, f.key.name)
	}
	switch {
	case r.GetVersion() == "": // it has never connected
		return false
	case r.GetState() == skerryv1.RunnerUp:
		return true
	case f.lister.Store.Now().Sub(r.GetChanged().AsTime()) > downDoubt:
		return false
	}
	return r.GetHoldings() == nil || slices.ContainsFunc(r.GetHoldings().GetAgents(), func(h *raftlogv1.Holding) bool {
		return h.GetAgent() == f.key.agent && h.GetInstances() > 0
	})
}
