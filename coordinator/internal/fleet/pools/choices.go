package pools

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/fleet/scheduler"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/format/units"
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
	// down is a runner that has its labels, but is not connected.
	down string
	// bound says why it cannot visit any runner, or is "".
	bound string
	// barred says that only one of the admin's settings, or a shared environment, keeps it from a runner that fits.
	barred bool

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

// survey returns the choices of a command of caller. misfits are runners that have refused it. s is the workspace's stay, or nil.
func (f *finder) survey(caller auth.Identity, ws *raftlogv1.Workspace, h *skerryv1.Held, misfits map[string]bool, s *stay) *choices {
	view, home := f.store.Read(), state.HomeOf(ws)
	c := &choices{at: time.Now(), epoch: ws.GetEpoch(), bound: f.bound(ws, h)}
	work := f.workOf(caller, ws, h)
	f.surveyHome(c, ws, h, work, misfits[home])
	if c.home && c.bound != "" && h.GetNodes() < 2 && ws.GetVisitHome() == "" {
		return c
	}
	if onlyHomeAnswers(h, work) {
		return c
	}
	likeHome, refuses, hasFreeChips := likeness(h, work), f.workspaces.Hosts(ws), map[string]bool{}
	runners := f.placer.RunnersToVisit(view, ws.GetAgent())
	// alike could run the command.
	var alike []*fit.Host
	for _, r := range runners {
		host := f.hostOf(r)
		if r.Name == ws.GetRunner() && r.Schedule == skerryv1.RunnerCordoned { // its workspaces stay usable
			host.Schedule = ""
		}
		able := fit.Command.Fits(host, work)
		service := fit.Visit.Reject(host, work)
		if able && service.Reason == "" && fit.OtherRankVolume(work.Home, host, work) == "" {
			c.peers = append(c.peers, r.Name)
		}
		reachable := c.bound == "" || r.Name == ws.GetRunner() && h.GetRunner() == "" || r.Name == h.GetRunner()
		anyRunnerWillDo := h.GetRunner() == "" || routing.UsesBase(h)
		c.barred = c.barred || !reachable && able && service.Reason == "" && anyRunnerWillDo && !ws.GetStays()
		wasLeft := r.Name == work.Home.Name && service.Reason != "" // its drain has migrated the workspace
		if r.Name == home || wasLeft || misfits[r.Name] || !reachable {
			continue
		}
		switch service.Reason {
		case fit.Down:
			reconnects := view.Runner(r.Name).GetState() == skerryv1.RunnerUp
			accepted := h.GetId() != "" && len(misfits) == 0 // it outlasts an outage
			// Only the labels of such a runner are known.
			if fit.Command.Failed(host, work).Reason != fit.Label && !view.PoolRunner(r.Name) {
				c.down, c.later = r.Name, c.later || reconnects || accepted
			}
		case fit.OutOfScope, fit.Storage, fit.Pilot, fit.TooOld:
		default:
			if able && likeHome.Fits(host, work) {
				alike = append(alike, host)
			}
			if able {
				hasFreeChips[r.Name] = r.Devices[skerryv1.DeviceNPU].Free >= h.GetNpus()
				c.add(r.Name, service, cmp.Or(likeHome.Reject(host, work).Message, refuses(r.Name), f.lacksSpace(view, ws, r.Name, s.hasCopy(r.Name))))
			}
		}
	}
	if why := fit.AmbiguousVolumes(alike, f.volumeHolders(view, ws, h, runners), work); why.Reason != "" {
		c.visits = nil
		c.later = false
		c.unlike = slices.Insert(c.unlike, 0, why)
	}
	// A waiting command reports the first of these.
	slices.SortStableFunc(c.unlike, func(a, b fit.Rejection) int {
		return cmp.Compare(count(hasFreeChips[b.Runner]), count(hasFreeChips[a.Runner]))
	})
	if len(c.peers) < int(h.GetNodes()) && h.GetNodes() > 1 { // the director of gangs says what it lacks, or waits for it
		c.visits = nil
		c.few = c.home || !c.later
	}
	return c
}

// surveyHome finds whether the workspace's present home could run a command. After a migration, it must be like the one that accepted it.
func (f *finder) surveyHome(c *choices, ws *raftlogv1.Workspace, h *skerryv1.Held, work *fit.Work, hasRefused bool) {
	home := state.HomeOf(ws)
	likeHome, present, migrated := likeness(h, work), work.Home, work.Home.Name != home
	if migrated {
		present = f.describe(ws, home)
	}
	c.lacks = fit.Command.Reject(present, work)
	c.home = c.lacks.Reason == "" && !hasRefused && cmp.Or(h.GetRunner(), home) == home
	if c.home && migrated && present.Up && !likeHome.Fits(present, work) {
		c.home = false
		c.lacks.Message = "it has become that while the command waited"
		c.add(home, fit.Rejection{}, likeHome.Reject(present, work).Message)
	}
}

// volumeHolders returns the permanent runners whose volumes an earlier command of the workspace may have used.
// One that is down has the volumes that it last reported. One that has never reported counts only if it has a copy of the workspace.
func (f *finder) volumeHolders(view state.Reader, ws *raftlogv1.Workspace, h *skerryv1.Held, runners []fit.Runner) (holders []*fit.Host) {
	if len(h.GetVolumes()) == 0 || h.GetRunner() != "" {
		return nil
	}
	for _, r := range runners {
		host, record := f.hostOf(r), view.Runner(r.Name)
		if host.Scheduling == nil && record.GetVolumes() != nil {
			host.Scheduling = &skerryv1.SchedulingReport{Settings: &skerryv1.SettingsReport{Content: record.GetVolumes().GetContent()}}
		}
		mayHaveRun := host.Scheduling == nil && r.Name != state.HomeOf(ws) && copyOn(view, ws, r.Name) != nil
		counts := host.Scheduling.GetSettings() != nil || mayHaveRun
		if counts && !view.PoolRunner(r.Name) {
			holders = append(holders, host)
		}
	}
	return holders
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
	if c.barred && c.lacks.Reason == fit.NPU && !c.few {
		e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "ask an admin to change that setting, or to move the workspace to a runner with the chips",
			"%s, the runner of the workspace: %s; it cannot run elsewhere: %s", home, c.lacks.Message, c.bound)
		e.Field = "options.npu"
		return e
	}
	if c.lacks.Reason != fit.Label && (len(c.unlike) == 0 || c.few) {
		return nil
	}
	if c.down != "" && len(c.unlike) == 0 {
		return rpcerr.Unreachable(c.down)
	}
	const named = 4
	reasons := []string{home + ", the runner of the workspace: " + cmp.Or(c.lacks.Message, "it has refused it")}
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
