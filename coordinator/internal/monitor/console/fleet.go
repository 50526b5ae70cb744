package console

import (
	"cmp"
	"slices"
	"strings"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	runnersPerPage = 100
	// runnerWorkspaces is how many of its largest workspaces a runner's page shows.
	runnerWorkspaces = 10
)

type fleetData struct {
	Cluster                                     *skerryv1.GetClusterStatusResponse
	Runners                                     []*skerryv1.Runner
	Next                                        string
	Total, Up, Running, Queued, Devices, Unused uint32
}

func fleetPage(v *visit) (any, error) {
	cluster, err := call(v, v.api.cluster.GetClusterStatus, &skerryv1.GetClusterStatusRequest{})
	if err != nil {
		return nil, err
	}
	list, err := call(v, v.api.runners.ListRunners, &skerryv1.ListRunnersRequest{})
	if err != nil {
		return nil, err
	}
	d := fleetData{Cluster: cluster, Total: uint32(len(list.Runners))}
	for _, r := range list.Runners {
		if r.State == skerryv1.RunnerUp {
			d.Up++
		}
		d.Running, d.Queued = d.Running+r.Running, d.Queued+r.Queued
		for _, kind := range r.Devices {
			d.Devices, d.Unused = d.Devices+kind.Count, d.Unused+kind.Free
		}
	}
	runners := matching(v, list.Runners)
	slices.SortStableFunc(runners, func(a, b *skerryv1.Runner) int { return cmp.Compare(urgency(b), urgency(a)) })
	d.Runners, d.Next, err = pageOf(v, runners, runnersPerPage)
	return d, err
}

// matching returns the runners whose name or one of whose labels contains the search text.
func matching(v *visit, runners []*skerryv1.Runner) []*skerryv1.Runner {
	text := strings.ToLower(strings.TrimSpace(v.Query("q")))
	return slices.DeleteFunc(runners, func(r *skerryv1.Runner) bool {
		for key, value := range r.Labels {
			if strings.Contains(strings.ToLower(key+"="+value), text) {
				return false
			}
		}
		return !strings.Contains(r.Name, text)
	})
}

// urgency puts the runners that need attention first.
func urgency(r *skerryv1.Runner) int {
	switch {
	case r.State != skerryv1.RunnerUp:
		return 3
	case r.LaunchProblem != "" || r.Damage != "" || r.VersionSkew != "":
		return 2
	case r.Schedule != "":
		return 1
	}
	return 0
}

type runnerData struct {
	Runner     *skerryv1.Runner
	Devices    deviceRow
	Workspaces *skerryv1.ListWorkspacesResponse
}

func runnerPage(v *visit) (any, error) {
	name := v.PathValue("name")
	workspaces, err := call(v, v.api.workspaces.ListWorkspaces, &skerryv1.ListWorkspacesRequest{All: true, LargestFirst: true, Runner: name, Limit: runnerWorkspaces})
	if err != nil {
		return nil, err
	}
	list, err := call(v, v.api.runners.ListRunners, &skerryv1.ListRunnersRequest{Runner: name})
	if err != nil {
		return nil, err
	}
	// An older leader returns all runners.
	i := slices.IndexFunc(list.Runners, func(r *skerryv1.Runner) bool { return r.Name == name })
	if i < 0 {
		return nil, problem.Missing("runner", "no runner %.64q", name)
	}
	d := runnerData{Runner: list.Runners[i], Workspaces: workspaces}
	if len(d.Runner.Devices) > 0 {
		d.Devices = devicesOf(v, name)
	}
	return d, nil
}
