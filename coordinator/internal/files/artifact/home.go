package artifact

import (
	"cmp"
	"slices"

	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// runnerToRecord returns the runner of a new version whose bytes are on keeper. That is the home of its workspace,
// unless the home is in a pool or was removed, or a coordinator would take it for the runner with the bytes.
func runnerToRecord(view state.Reader, home, keeper string) string {
	if view.ActiveVersion() < state.ArtifactHomeVersion || view.Runner(home) == nil || view.PoolRunner(home) {
		return keeper
	}
	return home
}

// DeclaredOn returns the home that a version's workspace had at the declaration. Before state.ArtifactHomeVersion, a version
// recorded the visited runner. It is taken for a visit's if nothing shows that the workspace ever had another home.
func DeclaredOn(view state.Reader, v *raftlogv1.ArtifactVersion) string {
	ws, recorded := view.Workspace(v.GetWorkspace()), v.GetRunner()
	home := state.HomeOf(ws)
	if ws == nil || home == recorded || view.PoolRunner(home) || state.PilotName.MatchString(recorded) {
		return recorded
	}
	// A migration leaves an ordinary branch, and a visit leaves a copy.
	wasHome := func(b *raftlogv1.Branch) bool { return b.GetRunner() == recorded && !b.GetCopy() }
	if madeOn(view, ids.Workspace, ws.GetId()) != home || slices.ContainsFunc(view.BranchesOfWorkspace(ws.GetId()), wasHome) {
		return recorded
	}
	return home
}

// homeWithoutCopy returns the home that lacks a version or a recipe which was made during a visit, or "".
func homeWithoutCopy(view state.Reader, v *raftlogv1.ArtifactVersion) string {
	home := state.HomeOf(view.Workspace(v.GetWorkspace()))
	if home == "" || state.HasCopy(v, home) || view.PoolRunner(home) || madeOn(view, ids.ArtifactVersion, v.GetId()) == home {
		return ""
	}
	// A recipe has the id of its version in place of an artifact's.
	if version := cmp.Or(view.ArtifactVersion(v.GetArtifact()), v); DeclaredOn(view, version) != home {
		return ""
	}
	return home
}

// madeOn returns the runner whose number an id carries, or "".
func madeOn(view state.Reader, kind ids.Kind, text string) string {
	id, err := ids.Parse(kind, text)
	if err != nil {
		return ""
	}
	return view.RunnerByNumber(id.Runner()).GetName()
}
