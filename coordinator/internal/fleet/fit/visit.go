package fit

import (
	"cmp"
	"fmt"
	"slices"

	"skerry.internal/internal/api/visit"
	"skerry.internal/internal/format/units"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Unlike is the reason of a runner that cannot stand in for a workspace's own.
const Unlike Reason = "unlike"

// Whether a permanent runner has what a held command needs.
var (
	knowsVisits = Check{TooOld,
		func(h *Host, _ *Work) bool { return h.Scheduling == nil },
		text("it is too old for visits")}
	hasChips = Check{NPU,
		func(h *Host, w *Work) bool { return h.mostChips(w.ChipKind) < w.NPU },
		lackOfChips}
	hasWorkload = Check{NPU,
		func(h *Host, w *Work) bool { return w.Workload != "" && WorkloadOf(h.Scheduling, w.Workload) == nil },
		lackOfWorkload}
	hasPolicy = Check{Network, lacksPolicy, hasNetwork.explain}
)

// Whether a runner gives a command the same result as its workspace's own.
var (
	sameArchitecture = Check{Architecture,
		func(h *Host, w *Work) bool {
			return h.Scheduling.GetArchitecture() != w.Home.Scheduling.GetArchitecture()
		},
		func(h *Host, w *Work) string {
			return fmt.Sprintf("it is %s, and %s is %s", h.Scheduling.GetArchitecture(), w.Home.Name, w.Home.Scheduling.GetArchitecture())
		}}
	sameTier = Check{Tier,
		func(h *Host, w *Work) bool { return !AtLeast(h.Tier, w.Home.Tier) },
		func(_ *Host, w *Work) string { return "its sandbox is weaker than that of " + w.Home.Name }}
	sameSettings = Check{Unlike,
		func(h *Host, w *Work) bool { return otherSettings(h, w) != "" },
		otherSettings}
	enoughMemory = Check{Unlike,
		lessMemory,
		func(h *Host, _ *Work) string {
			return fmt.Sprintf("the command's memory limit is more than the %s that it has; request memory, or an admin can raise its resources.memory",
				units.FormatSize(h.Capacity.GetMemory()))
		}}
	allowsChips = Check{Unlike,
		func(h *Host, w *Work) bool {
			return h.Scheduling.GetPerAgent() > 0 && h.Scheduling.GetPerAgent() < w.NPU
		},
		func(h *Host, _ *Work) string {
			return fmt.Sprintf("it gives an agent at most %d chips; an admin can raise its npu.per_agent", h.Scheduling.GetPerAgent())
		}}
	hidesSecretPaths = Check{Unlike,
		func(h *Host, w *Work) bool {
			allows := func(h *Host) bool { return h.Scheduling.GetSettings().GetContent()[visit.SecretPathsKey] != "" }
			return allows(h) && w.Home.Scheduling.GetSettings() != nil && !allows(w.Home)
		},
		func(_ *Host, w *Work) string {
			return "it would serve files that " + w.Home.Name + " hides; an admin can make this key equal: " + visit.SecretPathsKey
		}}
	sameVolumes = Check{Volume,
		func(h *Host, w *Work) bool { return otherVolumes(h, w) != "" },
		otherVolumes}
	withoutVolumes = Check{Volume,
		func(_ *Host, w *Work) bool { return len(w.Needs.Volumes) > 0 },
		func(_ *Host, w *Work) string {
			return visit.OtherVolume(w.Needs.Volumes[0], w.Home.Name) + ", after an upgrade of " + w.Home.Name
		}}
	unresolved = Check{Unlike,
		func(*Host, *Work) bool { return true },
		func(_ *Host, w *Work) string {
			return "the command was accepted without the settings of " + w.Home.Name + ", as before an upgrade; cancel it and submit it again"
		}}
	sameDefaults = Check{Unlike,
		otherDefaults,
		func(_ *Host, w *Work) string {
			return "its default network policy or image differs from that of " + w.Home.Name + " (network.default, sandbox.containerd.image)"
		}}
	sameLabels = Check{Unlike,
		func(h *Host, w *Work) bool { return otherLabel(h, w) != "" },
		func(h *Host, w *Work) string {
			return fmt.Sprintf("its label %s differs from that of %s (scheduler.interchangeable_by)", otherLabel(h, w), w.Home.Name)
		}}
	sameChips = Check{Unlike,
		otherChips,
		func(_ *Host, w *Work) string {
			return fmt.Sprintf("it has another model of chip than %s, and the command has no selector", w.Home.Name)
		}}
)

// mostChips is the size of the largest group of a kind, or of any for "". A lease is never a mix.
func (h *Host) mostChips(kind string) (most uint32) {
	for _, group := range h.Scheduling.GetChips() {
		if kind == "" || group.GetKind() == kind {
			most = max(most, group.GetCount())
		}
	}
	return most
}

// FitsAfterRepair reports whether a runner could run a command if it found the chips again that it had
// before its restart, and if its invalid manifests were corrected.
func FitsAfterRepair(h *Host, w *Work) bool {
	suffices := func(missing *skerryv1.ChipGroup) bool {
		count := missing.GetCount()
		for _, g := range h.Scheduling.GetChips() {
			if sameModel(g, missing) {
				count += g.GetCount()
			}
		}
		isKind := w.ChipKind == "" || missing.GetKind() == w.ChipKind
		return isKind && count >= w.NPU
	}
	regainsChips := slices.ContainsFunc(h.Scheduling.GetMissingChips(), suffices)
	lacksDriver := regainsChips && len(h.Scheduling.GetChips()) == 0 // it may then have read no manifest
	chips := !hasChips.fails(h, w) || regainsChips
	workload := !hasWorkload.fails(h, w) || lacksDriver || h.hasInvalidManifest()
	return chips && workload && Command.Without(NPU).Fits(h, w)
}

func (h *Host) hasInvalidManifest() bool {
	return h.Scheduling.GetSettings().GetContent()[visit.InvalidManifestKey] != ""
}

func lackOfChips(h *Host, w *Work) string {
	text := fmt.Sprintf("it has %d such chips, %d needed", h.mostChips(w.ChipKind), w.NPU)
	if len(h.Scheduling.GetMissingChips()) > 0 {
		text += ", and has not found all its chips since its restart"
	}
	return text
}

func lackOfWorkload(h *Host, w *Work) string {
	text := fmt.Sprintf("it does not have workload %.64q", w.Workload)
	if h.hasInvalidManifest() {
		text += ", and has an invalid manifest that an admin must correct or remove"
	}
	return text
}

func sameModel(a, b *skerryv1.ChipGroup) bool {
	return a.GetKind() == b.GetKind() && a.GetModel() == b.GetModel()
}

// WorkloadOf finds a workload in a report, or returns nil.
func WorkloadOf(r *skerryv1.SchedulingReport, id string) *skerryv1.WorkloadSize {
	for _, w := range r.GetWorkloads() {
		if w.GetId() == id {
			return w
		}
	}
	return nil
}

func lacksPolicy(h *Host, w *Work) bool {
	policies := h.Scheduling.GetPublicNetworks()
	if w.Granted {
		policies = h.Scheduling.GetNetworks()
	}
	return w.Network != "" && w.Network != skerryv1.NetworkNone && !slices.Contains(policies, w.Network)
}

func otherSettings(h *Host, w *Work) string {
	return w.Command.Obstacle(w.Terms, h.Scheduling.GetSettings())
}

// lessMemory reports whether a command could use more memory at home, within its default limit, than a runner has.
func lessMemory(h *Host, w *Work) bool {
	limit, has := uint64(w.Terms.GetSettings().GetMemory()), h.Capacity.GetMemory()
	return w.Command.Memory == 0 && has > 0 && has < min(limit, w.Home.Capacity.GetMemory())
}

func otherDefaults(h *Host, w *Work) bool {
	policyOf := func(h *Host) string { return cmp.Or(w.Network, h.Scheduling.GetDefaultNetwork(), skerryv1.NetworkNone) }
	otherContent := visit.OtherDefaultImage(h.Scheduling.GetSettings(), w.Home.Scheduling.GetSettings())
	return policyOf(h) != policyOf(w.Home) || h.Scheduling.GetDefaultImage() != w.Home.Scheduling.GetDefaultImage() || otherContent
}

func otherLabel(h *Host, w *Work) string {
	for _, key := range w.SameLabels {
		if h.Labels[key] != w.Home.Labels[key] {
			return key
		}
	}
	return ""
}

// otherChips reports whether a command without a selector could get a model that its home does not have.
func otherChips(h *Host, w *Work) bool {
	own := slices.Concat(w.Home.Scheduling.GetChips(), w.Home.Scheduling.GetMissingChips())
	if w.NPU == 0 || len(w.Selector) > 0 || len(own) == 0 {
		return false
	}
	return slices.ContainsFunc(h.Scheduling.GetChips(), func(there *skerryv1.ChipGroup) bool {
		usable := w.ChipKind == "" || there.GetKind() == w.ChipKind
		return usable && !slices.ContainsFunc(own, func(g *skerryv1.ChipGroup) bool { return sameModel(g, there) })
	})
}
