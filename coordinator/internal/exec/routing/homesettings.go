package routing

import (
	"context"
	"net/http"
	"time"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/api/cleanup"
	"skerry.internal/internal/api/resources"
	"skerry.internal/internal/api/visit"
	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// HomeLimits returns the limits that a workspace keeps during a visit. They are nil if it is at home, or its home has not reported any.
func HomeLimits(directory links.Directory, ws *raftlogv1.Workspace) *skerryv1.WorkspaceLimits {
	if ws.GetVisitHome() == "" {
		return nil
	}
	home := directory.Get(ws.GetVisitHome())
	if home == nil {
		return nil
	}
	return home.Inventory().Scheduling.GetSettings().GetWorkspace()
}

// homeRefusesInstances is false for a workspace that is at home.
func homeRefusesInstances(directory links.Directory, ws *raftlogv1.Workspace) bool {
	if ws.GetVisitHome() == "" {
		return false
	}
	home := directory.Get(ws.GetVisitHome())
	if home == nil {
		return false
	}
	summary := home.Census.Report().GetSummary()
	return summary.GetMax() == 0 || summary.GetProblem() != ""
}

// imageHome returns the home of a visiting workspace, if a command with these settings gets its image from there.
// It returns "" if the home can never run the command. A home that is too old to report settings may be able to.
func imageHome(directory links.Directory, ws *raftlogv1.Workspace, settings *skerryv1.CommandSettings) string {
	if resolvedByHome(settings) || HomeLimits(directory, ws) == nil {
		return ws.GetVisitHome()
	}
	return ""
}

// resolvedByHome is false for the settings of a command that its home can never run, or whose home is too old.
func resolvedByHome(settings *skerryv1.CommandSettings) bool {
	return settings != nil && !visit.OnlyOwner(settings)
}

func (t Target) addHomeSettings(h http.Header) {
	if t.Workspace.GetVisitHome() != "" {
		visit.WriteLimits(h, t.homeLimits)
	}
	if t.terms != nil {
		visit.WriteTerms(h, t.terms)
	}
}

// addObserved adds to need what decides which settings a command observes. One of opts and job is nil, and the other has the agent's defaults.
func (l launch) addObserved(ctx context.Context, need *skerryv1.Held, opts *skerryv1.RunOptions, job *skerryv1.SubmitJobRequest) {
	agent := auth.Caller(ctx).Agent
	need.Defaults = append([]byte{}, agent.GetDefaults()...)
	need.Project = agent.GetProject()
	grace, _ := resources.ParseGrace("", opts.GetGrace()+job.GetGrace()) // a runner refuses an invalid one
	need.GraceS = uint32(grace / time.Second)
	need.Shm = uint64(l.needs.Shm)
	need.RequestsMemory = l.needs.Memory > 0
	need.HasImage = opts.GetImage() != ""
	need.Cleanup = cleanup.Request(l.body.GetShell()) || cleanup.Request(l.body.GetCommand())
}

// headOf returns the revision that a command would get if it started now. It returns "" if there is none yet.
// The command then gets the head at its start.
func (c environmentRouter) headOf(ctx context.Context, id string) (string, error) {
	if id == "" {
		return "", nil
	}
	to, err := c.routeForUse(ctx, "options.environmentId", id)
	if err != nil {
		return "", err
	}
	res, err := Forward(ctx, to, &skerryv1.ListEnvironmentsRequest{}, to.Link.Environments.ListEnvironments, Reads)
	if err != nil {
		return "", err
	}
	for _, e := range res.Msg.GetEnvironments() {
		if e.GetId() == id {
			return e.GetHead(), nil
		}
	}
	e, err := c.usableAt(ctx, to.Link.Name, ids.Environment, id)
	return e.GetHead(), err
}
