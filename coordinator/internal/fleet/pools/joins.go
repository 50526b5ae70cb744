package pools

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/visit"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// joinsVisitor reports whether a command must run beside an execution that is on a visit.
func joinsVisitor(h *skerryv1.Held, home string) bool {
	return h.GetJoins() && h.GetRunner() != home
}

// admitJoin is Admit for such a command. It gets the settings of the same runner as the joined execution.
func (v *Visits) admitJoin(ctx context.Context, ws *raftlogv1.Workspace, need *skerryv1.Held, join string) (routing.Admission, error) {
	caller, home := auth.Caller(ctx), state.HomeOf(ws)
	// An execution that the queue does not have counts as one with the home's settings.
	joined := &skerryv1.Held{Settings: v.finder.describe(ws, home).Scheduling.GetSettings().GetCommand()}
	if e := v.queue.find(join); e != nil {
		joined = e.Held
	}
	v.finder.followJoined(ws, need, joined)
	c := v.finder.survey(caller, ws, need, nil, nil)
	path := routing.Admission{Held: true, Checkable: c.none() || slices.Contains(c.visits, ws.GetRunner())}
	work := v.finder.workOf(caller, ws, need)
	path.CheckWith = work.Terms.GetSettings()
	if work.Terms != nil && !causesVisit(need) && !homeMayRun(work) {
		return path, problem.Invalid("options.join", "ask only for what that runner has",
			"the joined execution has the settings of runner %q, which cannot run the command: %s", home, c.lacks.Message)
	}
	if c.none() {
		return path, cmp.Or(v.finder.joinRefusal(ws, need, work), c.refusal(home))
	}
	return path, v.finder.checkJoinedVolumes(ws, need, joined, work)
}

// followJoined gives a join its home's settings if the joined execution has them, and otherwise leaves it the visited runner's.
func (f *finder) followJoined(ws *raftlogv1.Workspace, h, joined *skerryv1.Held) {
	reported := f.describe(ws, state.HomeOf(ws)).Scheduling.GetSettings()
	if joined.GetSettings() != nil && !visit.OnlyOwner(joined.GetSettings()) {
		h.Settings = reported.GetCommand()
		return
	}
	h.Settings = nil
	if reported != nil && len(h.GetVolumes()) > 0 {
		h.Settings = &skerryv1.CommandSettings{} // the home adds only the owner
	}
	// The joined execution's labels may be what selects the visited runner's own volume.
	if slices.ContainsFunc(h.GetVolumes(), func(name string) bool { return slices.Contains(joined.GetVolumes(), name) }) {
		h.Selector = slices.Concat(h.GetSelector(), joined.GetSelector())
	}
}

// withinMaxTimeout lowers a default time limit to a runner's maximum. A join cannot wait for the home instead.
func (f *finder) withinMaxTimeout(settings *skerryv1.CommandSettings, runner string) *skerryv1.CommandSettings {
	most := f.hostOf(fit.Runner{Name: runner}).Scheduling.GetSettings().GetMaximums().GetTimeout()
	if most.AsDuration() == 0 || settings.GetDefaultTimeout().AsDuration() <= most.AsDuration() {
		return settings
	}
	lowered := proto.CloneOf(settings)
	lowered.DefaultTimeout = most
	return lowered
}

const volumeRemedy = "omit it, or omit join to wait for the end of the visit"

// checkJoinedVolumes refuses a volume of the home that is not shared with the visited runner, unless the joined execution has it.
func (f *finder) checkJoinedVolumes(ws *raftlogv1.Workspace, h, joined *skerryv1.Held, work *fit.Work) error {
	visited := f.describe(ws, h.GetRunner())
	atHome, there := work.Home.Scheduling.GetSettings().GetContent(), visited.Scheduling.GetSettings().GetContent()
	for _, name := range h.GetVolumes() {
		key := visit.VolumePrefix + name
		isShared := atHome[key] != "" && atHome[key] == there[key]
		if slices.Contains(work.Home.Volumes, name) && !isShared && !slices.Contains(joined.GetVolumes(), name) {
			return otherJoinedVolume(work.Home.Name, visited.Name, visit.OtherVolume(name, work.Home.Name))
		}
	}
	return nil
}

func otherJoinedVolume(home, visited, why string) error {
	return problem.Invalid("options.volumes", volumeRemedy, "the volume is on runner %q, but the joined execution is visiting runner %q: %s", home, visited, why)
}

// joinRefusal explains why a command that its home could run cannot join an execution that is on a visit. It is nil if the home could not.
func (f *finder) joinRefusal(ws *raftlogv1.Workspace, h *skerryv1.Held, work *fit.Work) error {
	visited := f.describe(ws, h.GetRunner())
	if visited.Scheduling == nil || !fit.Command.Fits(work.Home, work) {
		return nil
	}
	for _, name := range h.GetVolumes() {
		if !slices.Contains(visited.Volumes, name) {
			return problem.Invalid("options.volumes", volumeRemedy, "volume %.64q is on runner %q, but the joined execution is visiting runner %q", name, work.Home.Name, visited.Name)
		}
	}
	switch why := cmp.Or(fit.Command.Reject(visited, work), likeness(h, work).Reject(visited, work)); why.Reason {
	case "":
		return nil
	case fit.Volume:
		return otherJoinedVolume(work.Home.Name, visited.Name, why.Message)
	default:
		return problem.Invalid("options.join", "omit it to wait for the end of the visit",
			"runner %q could run the command, but the joined execution is visiting runner %q: %s", work.Home.Name, visited.Name, why.Message)
	}
}
