package routing

import (
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/action"
	"skerry.internal/proto/problem"
)

// drainRefusal is the error of a call that would start work through a runner that is draining or drained.
//
// A home refuses the commands for other runners' chips too. It would have to queue them and keep their
// records, so it could never be stopped or removed without holding them up. To name another
// runner is no remedy, because that selects a separate workspace.
func drainRefusal(view state.Reader, to Target, schedule string) *problem.Error {
	name, home := to.Workspace.GetRunner(), to.Workspace.GetVisitHome()
	e := problem.Draining(name, schedule)
	switch {
	case view.PoolRunner(name):
	case home != "":
		e.Remedy = "repeat the call when your workspace has returned to runner " + home
	case links.Exiting(to.Link):
		e.Remedy = "repeat the call when its pod has been replaced"
	default:
		e.Message += "; it is the home of your workspace, so no other runner can take the call"
		e = e.Suggest("repeat the call after it is uncordoned, or after a drain of %s with --migrate has moved your workspace (%s)", name, action.DrainRunner)
	}
	return e
}
