package state

import (
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// AllowsProject reports whether a pool with these projects is open to one.
func AllowsProject(projects []string, project string) bool {
	return len(projects) == 0 || slices.Contains(projects, project) || slices.Contains(projects, skerryv1.AllProjects)
}

// EnforcesProjects reports whether every coordinator that can lead knows a pool's projects.
func (r Reader) EnforcesProjects() bool { return r.ActiveVersion() >= poolProjectVersion }

// PoolAdmits reports whether an agent may use a pool.
func (r Reader) PoolAdmits(pool, agent string) bool {
	return AllowsProject(PoolSpec(r.Pool(pool)).GetProjects(), r.Agent(agent).GetProject())
}

// RunnerAdmits is PoolAdmits for a pilot's pool. It is true for any other runner.
func (r Reader) RunnerAdmits(runner, agent string) bool {
	pilot := r.Pilot(runner)
	return pilot == nil || r.PoolAdmits(pilot.GetPool(), agent)
}
