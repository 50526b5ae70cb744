package routing

import (
	"connectrpc.com/connect"

	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
)

// CheckProject refuses an agent's new work on a pilot whose pool is for other projects.
func CheckProject(view state.Reader, agent, runner string) error {
	if view.RunnerAdmits(runner, agent) {
		return nil
	}
	return ClosedPool(view.Pilot(runner).GetPool(), view.Agent(agent).GetProject())
}

// ClosedPool refuses a project that a pool does not name.
func ClosedPool(pool, project string) error {
	return problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "use another pool, or ask an admin to add the project to pools."+pool+".projects",
		"pool %s is not open to project %q", pool, project)
}
