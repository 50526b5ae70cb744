package instances

import (
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// anchorFinder asks the runners for one anchor. It ignores the token's scope, because the anchor is the agent's.
type anchorFinder struct {
	lister Lister
	kind   anchorKind
	key    agentKey
	// last is where this leader last sent a member, or the zero value.
	last sentMember
}

// sentMember is a start that a runner's report may lack.
type sentMember struct {
	runner string
	// doubtful says that the call broke off, so the runner may yet start it.
	doubtful bool
	// from is the storage runner that may still have a copy of the volume, or "".
	from string
}

// find returns the anchor's runner, which may be unreachable, or "" if the anchor does not exist.
func (f anchorFinder) find(ctx context.Context) (string, error) {
	view := f.lister.Store.Read()
	likely, others := f.candidates(view)
	found, silent, err := f.ask(ctx, likely)
	switch {
	case err != nil:
		return "", err
	case len(found) > 0:
		return f.only(ctx, found)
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
		return f.only(ctx, found)
	}
	return "", f.checkSilent(view, silent)
}

// checkSilent returns an error if a runner that did not respond may have the anchor.
func (f anchorFinder) checkSilent(view state.Reader, silent []string) error {
	for _, name := range silent {
		if name == f.last.from || f.mayHave(view.Runner(name)) {
			return problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "retry after the runner reconnects or an admin removes it",
				"runner %q is unreachable and may have %s", name, f.kind.content(f.key.name)).Retry()
		}
	}
	return nil
}

// otherCopies finds what an interrupted move has left. A volume must not change while such a copy
// may exist, because that would later take its place.
func (f anchorFinder) otherCopies(ctx context.Context, view state.Reader, holder string) ([]string, error) {
	var suspects []string
	for _, r := range view.Runners() {
		name := r.GetName()
		if r.GetStorageOnly() == view.Runner(holder).GetStorageOnly() || view.Pilot(name).GetGone() {
			continue
		}
		if name == f.last.from || f.mayHave(r) || r.GetStorageOnly() && f.lister.Links.Census(name).Report() == nil {
			suspects = append(suspects, name)
		}
	}
	found, silent, err := f.ask(ctx, suspects)
	if err != nil {
		return nil, err
	}
	return found, f.checkSilent(view, silent)
}

// candidates returns the runners that are known to have had the anchor, and the others that the agent may use.
func (f anchorFinder) candidates(view state.Reader) (likely, others []string) {
	pilot := f.kind.pilot(view, f.key)
	if pilot != "" { // an admin may have removed its runner
		likely = append(likely, pilot)
	}
	for _, r := range view.Runners() {
		name := r.GetName()
		switch census := f.lister.Links.Census(name); {
		case name == pilot:
		case (r.GetStorageOnly() || view.Pilot(name).GetGone()) && !f.kind.outlivesPilot():
		case name == f.last.runner || f.kind.reported(census, f.key):
			likely = append(likely, name)
		case census == nil || census.HasGuest(f.key.agent):
			others = append(others, name)
		}
	}
	return likely, others
}

// ask returns the runners that have it, and those that did not respond.
func (f anchorFinder) ask(ctx context.Context, runners []string) (found, silent []string, err error) {
	var asked []*raftlogv1.Workspace
	for _, name := range runners {
		asked = append(asked, &raftlogv1.Workspace{Agent: f.key.agent, Runner: name})
	}
	found, silent, err = routing.FanOut(ctx, asked, true, func(ctx context.Context, at *raftlogv1.Workspace) (string, error) {
		if has, err := f.kind.isOn(ctx, f.lister, at, f.key.name); err != nil || !has {
			return "", err
		}
		return at.GetRunner(), nil
	})
	return slices.DeleteFunc(found, func(name string) bool { return name == "" }), silent, err
}

// only refuses an anchor that was made again while its runner was given up.
func (f anchorFinder) only(ctx context.Context, found []string) (string, error) {
	view := f.lister.Store.Read()
	if len(found) == 1 && f.kind.outlivesPilot() {
		copies, err := f.otherCopies(ctx, view, found[0])
		if err != nil {
			return "", err
		}
		found = append(found, copies...)
	}
	if len(found) == 1 {
		return found[0], nil
	}
	switch storage, other, moving := inTransit(view, found); {
	case !moving:
		return "", f.kind.split(f.key.name, found)
	case view.Pilot(other).GetReason() != "":
		return other, nil
	default:
		return other, dropVolume(ctx, f.lister.Router, f.key, storage)
	}
}

// mayHave reports whether a new anchor must wait for a runner that did not respond.
func (f anchorFinder) mayHave(r *raftlogv1.Runner) bool {
	if r != nil && f.kind.pilot(f.lister.Store.Read(), f.key) == r.GetName() {
		return true
	}
	if census := f.lister.Links.Census(r.GetName()); census != nil {
		return f.kind.reported(census, f.key)
	}
	switch {
	case r.GetVersion() == "": // it has never connected
		return false
	case r.GetState() == skerryv1.RunnerUp:
		return true
	}
	return f.kind.mayBeOn(r.GetHoldings(), f.lister.Store.Now().Sub(r.GetChanged().AsTime()), f.key)
}
