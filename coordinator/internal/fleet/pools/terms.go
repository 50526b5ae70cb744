package pools

import (
	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/visit"
	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// workOf describes a held command of a permanent runner.
func (f *finder) workOf(caller auth.Identity, ws *raftlogv1.Workspace, h *skerryv1.Held) *fit.Work {
	home := f.acceptedBy(ws, h)
	work := fit.WorkOf(h, caller.Runners)
	work.Granted = caller.GrantsNetwork(h.GetNetwork())
	work.SameLabels = f.scheduler.Settings().InterchangeableBy
	work.Home = f.describe(ws, home)
	work.Command = fit.CommandOf(h)
	work.Joins = h.GetJoins()
	work.Owner = h.GetSettings().GetOwner()
	if h.GetSettings() != nil && !visit.OnlyOwner(h.GetSettings()) {
		work.Terms = work.Command.Terms(home, h.GetSettings(), work.Home.Scheduling.GetSettings().GetContent())
	}
	if work.Terms != nil && joinsVisitor(h, home) {
		work.Terms.Settings = f.withinMaxTimeout(h.GetSettings(), h.GetRunner())
	}
	return work
}

// acceptedBy returns the runner that was a command's home at its submission. A migration can give the workspace another meanwhile.
func (f *finder) acceptedBy(ws *raftlogv1.Workspace, h *skerryv1.Held) string {
	id, err := ids.Parse(ids.Execution, h.GetId())
	if holder := f.store.Read().RunnerByNumber(id.Runner()); err == nil && holder != nil {
		return holder.GetName()
	}
	return state.HomeOf(ws)
}

func (f *finder) describe(ws *raftlogv1.Workspace, runner string) *fit.Host {
	for _, r := range f.placer.Describe(f.store.Read(), ws.GetAgent(), []string{runner}) {
		return f.hostOf(r)
	}
	return &fit.Host{Runner: fit.Runner{Name: runner}}
}

// homeMayRun reports whether a command could run at its home. A home that has not reported all its chips, or only needs a repair, counts as able.
func homeMayRun(work *fit.Work) bool {
	unknown := work.Home.Scheduling == nil || work.Home.Scheduling.GetScanning()
	return unknown || fit.FitsAfterRepair(work.Home, work)
}

// causesVisit reports whether a command asks for something for which its workspace may leave the home.
func causesVisit(h *skerryv1.Held) bool {
	return h.GetNpus() > 0 || h.GetWorkloadId() != "" || len(h.GetSelector()) > 0 || len(h.GetVolumes()) > 0
}

// onlyHomeAnswers reports whether a command that its home cannot run may use no other runner, even one that its workspace is visiting.
func onlyHomeAnswers(h *skerryv1.Held, work *fit.Work) bool {
	boundElsewhere := h.GetRunner() != "" && h.GetRunner() != work.Home.Name
	return !causesVisit(h) && !boundElsewhere && work.Terms == nil && !homeMayRun(work)
}

// addSettings gives a new command the settings that its home has reported, unless the home can never run it.
// The home replaces them when it accepts the command.
func (f *finder) addSettings(caller auth.Identity, ws *raftlogv1.Workspace, h *skerryv1.Held) {
	work := f.workOf(caller, ws, h)
	switch reported := work.Home.Scheduling.GetSettings(); {
	case homeMayRun(work):
		h.Settings = reported.GetCommand()
	case reported != nil && len(h.GetVolumes()) > 0:
		h.Settings = &skerryv1.CommandSettings{} // the home adds only the owner
	}
}

// needsOtherRunner reports whether a command that is no join is bound to a runner besides its home, as by a shared environment.
func needsOtherRunner(h *skerryv1.Held, work *fit.Work) bool {
	return h.GetRunner() != "" && h.GetRunner() != work.Home.Name && !joinsVisitor(h, work.Home.Name)
}

// likeness returns the checks that compare another runner with a command's home.
func likeness(h *skerryv1.Held, work *fit.Work) fit.List {
	switch {
	case needsOtherRunner(h, work):
		return fit.InsteadOfHome
	case work.Terms != nil: // it keeps them even if the home has since lost a chip or a policy
		return fit.LikeHome
	case h.GetSettings() != nil, joinsVisitor(h, work.Home.Name), !homeMayRun(work):
		return fit.InsteadOfHome
	case work.Home.Scheduling.GetSettings() != nil && fit.Command.Fits(work.Home, work):
		return fit.OnlyHome
	}
	return fit.LikeOldHome
}

// terms returns what the workspace's runner needs to treat a command as its home would. They are nil for a pool's command.
// current replaces the home's last report, unless it is nil.
func (f *finder) terms(caller auth.Identity, ws *raftlogv1.Workspace, h *skerryv1.Held, current *skerryv1.SettingsReport) *skerryv1.HomeTerms {
	if h.GetSettings() == nil && h.GetRevision() == "" {
		return nil
	}
	work := f.workOf(caller, ws, h)
	travel := work.Terms != nil
	if travel && current != nil {
		work.Terms = work.Command.Terms(work.Home.Name, work.Terms.GetSettings(), current.GetContent())
	}
	if travel && needsOtherRunner(h, work) {
		travel = fit.LikeHome.Fits(f.describe(ws, ws.GetRunner()), work)
	}
	terms := &skerryv1.HomeTerms{}
	if travel {
		terms = work.Terms
	}
	terms.Revision = h.GetRevision()
	return terms
}
