package fit

import "skerry.internal/internal/api/visit"

// The rule for the volumes of a command that gets another runner's settings, because its home can never run it.
// It compares that runner with the home, and with every other that could run the command:
//
//   - A writable volume must be the same storage, unless the command's selector excludes the home.
//   - On a shared volume, the command must have the same host user.

// otherVolumes compares a runner with the home. A home that is too old to report its volumes imposes nothing.
func otherVolumes(h *Host, w *Work) string {
	if w.Home.Scheduling.GetSettings() == nil {
		return ""
	}
	return compareVolumes(w.Home, h, w)
}

// AmbiguousVolumes says why the choice between some runners would decide which files a command can use, or returns "".
// It also compares them with those in down, which have no report. A gang uses several runners anyway.
func AmbiguousVolumes(hosts, down []*Host, w *Work) Rejection {
	if len(w.Command.Volumes) == 0 || w.Terms != nil || w.Nodes > 1 || len(hosts) == 0 {
		return Rejection{}
	}
	for _, others := range [][]*Host{hosts[1:], down} {
		for _, other := range others {
			if why := compareVolumes(other, hosts[0], w); why != "" {
				return Rejection{hosts[0].Name, Unlike, why}
			}
		}
	}
	return Rejection{}
}

// compareVolumes describes h.
func compareVolumes(reference, h *Host, w *Work) string {
	a, b := reference.Scheduling.GetSettings(), h.Scheduling.GetSettings()
	if w.Command.HasOtherUID(a, b, w.Owner) {
		return visit.OtherOwner(w.Command.Project, reference.Name)
	}
	if name := w.Command.OtherDisk(a, b); name != "" && !hasLabels.fails(w.Home, w) {
		return visit.OtherVolume(name, reference.Name) + "; to accept that, select the runner by a label that the workspace's own lacks"
	}
	return ""
}
