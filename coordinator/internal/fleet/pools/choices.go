package pools

import (
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/fleet/scheduler"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/format/units"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A waiting command may overlook a runner that has become eligible for choicesLife. In a large cluster, that grows
// to surveyShare for each pair of a command and a runner, so that surveys take a small part of the time.
const choicesLife, surveyShare = time.Second, 20 * time.Microsecond

// choices are the permanent runners on which a command could run, if they had capacity.
type choices struct {
	// home says that its workspace's own runner could. visits are the others that could now.
	home   bool
	visits []string
	// peers could be the other nodes of a gang.
	peers []string
	// few says that they are too few, so that the gang should go to its home without a grant.
	few bool
	// unlike says why runners that have what it needs cannot be visited.
	unlike []fit.Rejection
	// later says that a runner which is out of service could run it. lacks is why the home could not.
	later bool
	lacks fit.Rejection
	// awaitsHome says that this runner is the home, which is scanning its chips or needs a repair.
	awaitsHome bool
	// down is a runner that has its labels, but is not connected.
	down string
	// bound says why it cannot visit any runner, or is "".
	bound string
	// left is the runner to which it is bound, if that is no longer the home.
	left string
	// barred says that only one of the admin's settings, or a shared environment, keeps it from a runner that fits.
	barred bool
	// base is the name of that environment.
	base string

	at    time.Time
	epoch uint64
}

func (c *choices) none() bool { return c.few || !c.home && len(c.visits) == 0 && !c.later }

// finder surveys the permanent runners for commands.
type finder struct {
	store      statestore.Store
	links      links.Directory
	placer     *routing.Placer
	workspaces workspaces
	scheduler  *scheduler.Scheduler
}

func (f *finder) hostOf(r fit.Runner) *fit.Host {
	h := &fit.Host{Runner: r}
	if l := f.links.Get(r.Name); l != nil {
		h.Scheduling = l.Inventory().Scheduling
	}
	return h
}

// add notes a runner that has what the command needs. unlike is why it cannot be visited, or "".
func (c *choices) add(runner string, service fit.Rejection, unlike string) {
	switch {
	case unlike != "":
		c.unlike = append(c.unlike, fit.Rejection{Runner: runner, Reason: fit.Unlike, Message: unlike})
	case service.Reason != "":
		c.later = true
	default:
		c.visits = append(c.visits, runner)
	}
}

// bound says why a command can begin no visit, however long it waits, or returns "".
func (f *finder) bound(ws *raftlogv1.Workspace, h *skerryv1.Held) string {
	most := f.scheduler.Settings().MaxVisitSize
	switch {
	case h.GetRunner() != "":
		return h.GetRunnerReason()
	case !f.scheduler.Visits():
		return "visits are off (scheduler.visits)"
	case ws.GetStays():
		return "its fork was placed on that runner"
	case most > 0 && ws.GetHead().GetBytes() > most:
		return fmt.Sprintf("its workspace is larger than %s (scheduler.max_visit_size)", units.FormatSize(most))
	}
	return ""
}

// lacksSpace says why a runner's disk cannot take a workspace, or returns "". The store and the directory each need its size.
// stored says that the store's part has been admitted, and so may be missing from the free space already.
func (f *finder) lacksSpace(view state.Reader, ws *raftlogv1.Workspace, runner string, stored bool) string {
	l := f.links.Get(runner)
	if l == nil || runner == ws.GetRunner() {
		return ""
	}
	added := ws.GetHead().GetBytes()
	if kept := copyOn(view, ws, runner); kept != nil {
		added -= min(kept.GetBytes(), added)
	}
	if !stored {
		added *= 2
	}
	if !spares(l, added) {
		return "its disk has too little free space for the workspace"
	}
	return ""
}

// refusal is the error of a command that no runner can run. It is nil if the home's own error says more.
func (c *choices) refusal(home string) error {
	var e *problem.Error
	switch {
	case c.left != "":
		return problem.New(connect.CodeFailedPrecondition, problem.NoRunner, "submit the command again, if it can do without runner "+c.left,
			"the workspace has moved from runner %q to runner %q while the command waited, and it cannot follow: %s", c.left, home, c.bound)
	case c.barred && c.lacks.Reason == fit.NPU && !c.few:
		e = problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "ask an admin to change that setting, or to move the workspace to a runner with the chips",
			"%s, the runner of the workspace: %s; it cannot run elsewhere: %s", home, c.lacks.Message, c.bound)
		e.Field = "options.npu"
	case c.lacks.Reason != fit.Label && (len(c.unlike) == 0 || c.few):
		return nil
	case c.down != "" && len(c.unlike) == 0:
		return rpcerr.Unreachable(c.down)
	default:
		e = c.noRunner(home)
	}
	if _, err := ids.Parse(ids.Environment, c.base); err == nil { // only an inherited one has no name here, and it cannot be a base
		return e.Suggest("create an environment of your own, which moves with the workspace")
	}
	if c.base != "" {
		return e.Suggest("create your own environment with %s as its base, and use that one, which moves with the workspace", c.base)
	}
	return e
}

func (c *choices) noRunner(home string) *problem.Error {
	const named = 4
	var reasons []string
	if c.lacks.Message != "" {
		reasons = append(reasons, home+", the runner of the workspace: "+c.lacks.Message)
	}
	for _, r := range c.unlike[:min(len(c.unlike), named)] {
		reasons = append(reasons, r.Runner+": "+r.Message)
	}
	if c.bound != "" {
		reasons = append(reasons, "it cannot run elsewhere: "+c.bound)
	} else if len(c.unlike) == 0 {
		reasons = append(reasons, "no other runner has what it needs")
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.NoRunner, "", "no runner can run the command: %s", strings.Join(reasons, "; ")).
		Suggest("ask for what a runner has (%s); to name a runner selects a separate workspace there", action.ListRunners)
	if c.lacks.Reason == fit.Label {
		e.Field = "options.runnerSelector"
	}
	return e
}
