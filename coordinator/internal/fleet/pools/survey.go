package pools

import (
	"cmp"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// survey returns the choices of a command of caller. misfits are runners that have refused it. s is the workspace's stay, or nil.
func (f *finder) survey(caller auth.Identity, ws *raftlogv1.Workspace, h *skerryv1.Held, misfits map[string]bool, s *stay) *choices {
	c := &choices{at: time.Now(), epoch: ws.GetEpoch(), bound: f.bound(ws, h), base: h.GetSharedEnvironment()}
	work := f.workOf(caller, ws, h)
	f.surveyHome(c, ws, h, work, misfits[state.HomeOf(ws)])
	staysAtHome := c.home && c.bound != "" && h.GetNodes() < 2 && ws.GetVisitHome() == ""
	joinedHasEnded := joinsVisitor(h, work.Home.Name) && ws.GetRunner() != h.GetRunner() // the workspace's runner says so
	if staysAtHome || joinedHasEnded || onlyHomeAnswers(h, work) {
		return c
	}
	others := runnerSurvey{finder: f, choices: c, view: f.store.Read(), ws: ws, held: h, work: work, misfits: misfits, stay: s,
		likeHome: likeness(h, work), refuses: f.workspaces.Hosts(ws), hasFreeChips: map[string]bool{}}
	runners := f.placer.RunnersToVisit(others.view, ws.GetAgent())
	for _, r := range runners {
		others.consider(f.hostOf(r))
	}
	if why := fit.AmbiguousVolumes(others.alike, f.volumeHolders(others.view, ws, h, runners), work); why.Reason != "" {
		c.visits = nil
		c.later = false
		c.unlike = slices.Insert(c.unlike, 0, why)
	}
	c.awaitsHome = awaitsHome(c, ws, h, work)
	c.later = c.later || c.awaitsHome
	// A waiting command reports the first of these.
	slices.SortStableFunc(c.unlike, func(a, b fit.Rejection) int {
		return cmp.Compare(count(others.hasFreeChips[b.Runner]), count(others.hasFreeChips[a.Runner]))
	})
	if len(c.peers) < int(h.GetNodes()) && h.GetNodes() > 1 { // the director of gangs says what it lacks, or waits for it
		c.visits = nil
		c.few = c.home || !c.later
	}
	return c
}

// awaitsHome reports whether a command waits for chips or a workload that its home lacks only for now.
// A new one waits only for the first scan, and only if the home would not get it and wait itself.
func awaitsHome(c *choices, ws *raftlogv1.Workspace, h *skerryv1.Held, work *fit.Work) bool {
	if h.GetId() != "" && work.Home.Scheduling == nil && work.Home.Name == state.HomeOf(ws) { // it is restarting, and so seems to lack everything
		return true
	}
	if c.lacks.Reason != fit.NPU || work.Home.Name != state.HomeOf(ws) || h.GetJoins() || h.GetNodes() > 1 {
		return false
	}
	scanning := work.Home.Scheduling.GetScanning()
	if h.GetId() == "" {
		return scanning && len(c.unlike) > 0
	}
	return scanning || fit.FitsAfterRepair(work.Home, work)
}

// runnerSurvey adds the runners besides the home to one command's choices.
type runnerSurvey struct {
	finder   *finder
	choices  *choices
	view     state.Reader
	ws       *raftlogv1.Workspace
	held     *skerryv1.Held
	work     *fit.Work
	misfits  map[string]bool
	stay     *stay
	likeHome fit.List
	// refuses says why a runner may not have the workspace.
	refuses func(runner string) string

	// alike could run the command.
	alike        []*fit.Host
	hasFreeChips map[string]bool
}

func (s *runnerSurvey) consider(host *fit.Host) {
	c := s.choices
	// The workspaces of a cordoned runner stay usable. A join cannot wait for the end of a drain, which waits for the joined execution.
	joinsInDrain := host.Schedule == skerryv1.RunnerDraining && s.held.GetJoins()
	stillServes := host.Schedule == skerryv1.RunnerCordoned || joinsInDrain
	if host.Name == s.ws.GetRunner() && stillServes {
		host.Schedule = ""
	}
	able := fit.Command.Fits(host, s.work)
	service := fit.Visit.Reject(host, s.work)
	ready := able && service.Reason == ""
	if ready && fit.OtherRankVolume(s.work.Home, host, s.work) == "" {
		c.peers = append(c.peers, host.Name)
	}
	if !s.mayReach(host.Name) {
		anyRunnerWillDo := s.held.GetRunner() == "" || c.base != ""
		if ready && anyRunnerWillDo && !s.ws.GetStays() {
			c.barred = true
		}
		return
	}
	wasLeft := host.Name == s.work.Home.Name && service.Reason != "" // its drain has migrated the workspace
	if host.Name == state.HomeOf(s.ws) || wasLeft || s.misfits[host.Name] {
		return
	}
	switch service.Reason {
	case fit.Down:
		s.addDown(host)
	case fit.OutOfScope, fit.Storage, fit.Pilot, fit.TooOld:
	default:
		if able {
			s.addAble(host, service)
		}
	}
}

// mayReach reports whether whatever binds the command lets it run on a runner.
func (s *runnerSurvey) mayReach(runner string) bool {
	return s.choices.bound == "" || runner == cmp.Or(s.held.GetRunner(), s.ws.GetRunner())
}

// addDown notes a runner of which only the labels are known.
func (s *runnerSurvey) addDown(host *fit.Host) {
	if fit.Command.Failed(host, s.work).Reason == fit.Label || s.view.PoolRunner(host.Name) {
		return
	}
	s.choices.down = host.Name
	reconnects := s.view.Runner(host.Name).GetState() == skerryv1.RunnerUp
	accepted := s.held.GetId() != "" && len(s.misfits) == 0 // it outlasts an outage
	if reconnects || accepted {
		s.choices.later = true
	}
}

func (s *runnerSurvey) addAble(host *fit.Host, service fit.Rejection) {
	unlike := s.likeHome.Reject(host, s.work).Message
	if unlike == "" {
		s.alike = append(s.alike, host)
	}
	if !s.held.GetJoins() { // the workspace of a join is there already, and stays as long as the joined execution
		unlike = cmp.Or(unlike, s.refuses(host.Name), s.finder.lacksSpace(s.view, s.ws, host.Name, s.stay.hasCopy(host.Name)))
	}
	s.hasFreeChips[host.Name] = host.Devices[skerryv1.DeviceNPU].Free >= s.held.GetNpus()
	s.choices.add(host.Name, service, unlike)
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
	if migrated && h.GetRunner() == work.Home.Name {
		c.left = work.Home.Name
	}
	if hasRefused && c.lacks.Reason == "" {
		c.lacks.Message = "it has refused it"
	}
	if c.home && migrated && present.Up && !likeHome.Fits(present, work) {
		c.home = false
		c.lacks.Message = "the workspace has moved there while the command waited"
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
