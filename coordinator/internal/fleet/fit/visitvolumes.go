package fit

import (
	"cmp"
	"slices"

	"skerry.internal/internal/api/visit"
)

// The rule for the volumes of a command that gets another runner's settings, because its home can never run it:
//
//   - A writable volume must be the same storage on all runners that have it and the command's labels.
//     Their chips do not count, because the next step of the same work can ask for more or fewer.
//   - On a shared volume, the command must have the same host user at home and on all runners that could run it.

// otherVolumes compares a runner with the home. A home that is too old to report its volumes imposes nothing.
func otherVolumes(h *Host, w *Work) string {
	if w.Home.Scheduling.GetSettings() == nil {
		return ""
	}
	return cmp.Or(otherOwner(w.Home, h, w), otherDisk(w.Home, h, w))
}

// AmbiguousVolumes says why the choice of a runner would decide which files a command can use, or returns the zero value.
// able are the runners that could run it, and others the rest that may have its volumes.
func AmbiguousVolumes(able, others []*Host, w *Work) Rejection {
	if len(w.Command.Volumes) == 0 || w.Terms != nil || len(able) == 0 {
		return Rejection{}
	}
	if w.Nodes > 1 {
		return ambiguousForGang(slices.Concat(able, others), w)
	}
	first := able[0]
	for i, other := range slices.Concat(able, others) {
		why := otherDisk(other, first, w)
		if i < len(able) {
			why = cmp.Or(otherOwner(other, first, w), why)
		}
		if why != "" && other != first {
			return Rejection{first.Name, Unlike, why}
		}
	}
	return Rejection{}
}

// ambiguousForGang allows a disk on each node, because a gang uses several runners anyway. But if a volume is shared,
// the first rank must not get another disk instead.
func ambiguousForGang(holders []*Host, w *Work) Rejection {
	holders = slices.DeleteFunc(holders, func(h *Host) bool { return hasLabels.fails(h, w) })
	for _, name := range w.Command.Volumes {
		command := visit.Command{Volumes: []string{name}}
		at := slices.IndexFunc(holders, func(h *Host) bool { return visit.IsShared(h.Scheduling.GetSettings(), name) })
		if at < 0 {
			continue
		}
		for _, h := range holders {
			if command.LeavesShared(holders[at].Scheduling.GetSettings(), h.Scheduling.GetSettings()) != "" {
				return Rejection{h.Name, Unlike, visit.OtherVolume(name, holders[at].Name) + "; or select the runners of one storage by a label"}
			}
		}
	}
	return Rejection{}
}

// otherOwner and otherDisk describe h.
func otherOwner(reference, h *Host, w *Work) string {
	if w.Command.HasOtherUID(reference.Scheduling.GetSettings(), h.Scheduling.GetSettings(), w.Owner) {
		return visit.OtherOwner(w.Command.Project, reference.Name)
	}
	return ""
}

func otherDisk(reference, h *Host, w *Work) string {
	name := w.Command.OtherDisk(reference.Scheduling.GetSettings(), h.Scheduling.GetSettings())
	if name == "" || hasLabels.fails(reference, w) {
		return ""
	}
	if w.Joins { // no label can select another runner for it
		return visit.OtherVolume(name, reference.Name)
	}
	return visit.OtherVolume(name, reference.Name) + "; to use this one anyway, select the runner by a label that " + reference.Name + " lacks"
}

// OtherRankVolume says why a runner cannot take a rank beside first, which has declared one of the gang's volumes shared, or returns "".
func OtherRankVolume(first, h *Host, w *Work) string {
	command := visit.Command{Volumes: w.Needs.Volumes}
	if name := command.LeavesShared(first.Scheduling.GetSettings(), h.Scheduling.GetSettings()); name != "" {
		return visit.OtherVolume(name, first.Name)
	}
	return ""
}
