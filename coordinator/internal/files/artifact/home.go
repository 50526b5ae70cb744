package artifact

import (
	"cmp"

	"skerry.internal/coordinator/internal/exec/routing"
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

// DeclaredOn returns the home that a version's workspace had at the declaration.
// Before state.ArtifactHomeVersion, a version recorded the visited runner.
func DeclaredOn(view state.Reader, v *raftlogv1.ArtifactVersion) string {
	return routing.HomeWhileOn(view, v.GetWorkspace(), v.GetRunner())
}

// homeWithoutCopy returns the home that lacks a version or a recipe which was made during a visit, or "".
func homeWithoutCopy(view state.Reader, v *raftlogv1.ArtifactVersion) string {
	home := state.HomeOf(view.Workspace(v.GetWorkspace()))
	if home == "" || state.HasCopy(v, home) || view.PoolRunner(home) || routing.MadeOn(view, ids.ArtifactVersion, v.GetId()) == home {
		return ""
	}
	// A recipe has the id of its version in place of an artifact's.
	if version := cmp.Or(view.ArtifactVersion(v.GetArtifact()), v); DeclaredOn(view, version) != home {
		return ""
	}
	return home
}
