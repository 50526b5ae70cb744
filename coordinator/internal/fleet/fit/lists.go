package fit

import (
	"fmt"
	"slices"
	"strings"
)

// List has the checks of one kind of work, in the order in which their failures are reported.
type List []Check

var (
	// Workspace decides where an agent's new workspace can be.
	Workspace = List{inScope, connected, executes, takesDirectWork, notCordoned, notDraining, healthy, vacant,
		hasLabels, hasTier, hasNPUs, hasEnvironment, withinLimits("")}

	// Instance decides which runners may be asked for an instance.
	Instance = List{inScope, connected, executes, takesDirectWork, notCordoned.saying(text("it is cordoned")), notDraining,
		hasLabels, hasNPUs, runsImage}

	// InstanceStart has what such a runner also checks itself, with a more precise error.
	InstanceStart = List{knowsInstances, runsInstances, knowsOptions, runsGroups, servesHostPorts, healthy, hasNetwork, hasVolumes, withinLimits("spec.")}

	// Rank decides whether a runner could ever take a rank of a gang. One that is down may return with anything.
	Rank = List{inScope, executes, knowsGangs.ifReported(), hasHostNetwork.ifReported(), hasVolumes.saying(firstMissingVolume).ifReported(),
		hasLabels, hasNPUs.ifReported(), withinLimits("")}

	// RankStart decides whether such a runner can take one now.
	RankStart = List{hasReported, notCordoned, notDraining, healthy}

	// Command decides whether a permanent runner that has reported could run a command if it were idle.
	Command = List{hasLabels, hasTier, hasChips, hasWorkload, hasVolumes, hasPolicy, withinLimits(""), knowsOptions}
	// LikeHome decides whether such a runner can give a command exactly what the runner of its workspace would.
	LikeHome = List{sameArchitecture, sameTier, sameLabels, sameChips, sameSettings, enoughMemory, allowsChips}
	// LikeOldHome replaces it if the home is too old to report its settings.
	LikeOldHome = List{sameArchitecture, sameTier, sameDefaults, sameLabels, sameChips, withoutVolumes, allowsChips}
	// OnlyHome replaces it if the home accepted the command without resolving its settings, but has them now.
	OnlyHome = List{unresolved}
	// InsteadOfHome replaces it if the home can never run the command. The other runner's settings then apply.
	InsteadOfHome = List{sameArchitecture, sameTier, sameDefaults, sameLabels, sameChips, sameVolumes, hidesSecretPaths, allowsChips}
	// Visit decides whether a runner takes visits now.
	Visit = List{inScope, connected, executes, takesDirectWork, knowsVisits, notCordoned, notDraining, healthy}

	// Pool decides whether a pilot could serve a request if it were idle. The messages describe its pool.
	Pool = List{
		inScope.saying(text("the token does not allow its pilots")),
		hasLabels.saying(text("its labels do not match")),
		inProject,
		hasNodes,
		hasNPUs.saying(pilotNPUs),
		withinLimits("").saying(pilotLimits),
		hasVolumes.saying(text("its pilots lack a volume")),
		hasTime,
	}
)

// Failed returns the first check that fails. Its Reason is empty if the work fits.
func (l List) Failed(h *Host, w *Work) Check {
	for _, c := range l {
		if c.fails(h, w) {
			return c
		}
	}
	return Check{}
}

// Fits reports whether all checks pass.
func (l List) Fits(h *Host, w *Work) bool { return l.Failed(h, w).Reason == "" }

// Reject explains the first check that fails. The result is zero if the work fits.
func (l List) Reject(h *Host, w *Work) Rejection {
	c := l.Failed(h, w)
	if c.Reason == "" {
		return Rejection{}
	}
	return Rejection{h.Name, c.Reason, c.explain(h, w)}
}

// Without returns the checks that have other reasons.
func (l List) Without(reasons ...Reason) List {
	return slices.DeleteFunc(slices.Clone(l), func(c Check) bool { return slices.Contains(reasons, c.Reason) })
}

func firstMissingVolume(h *Host, w *Work) string {
	return fmt.Sprintf("it has no volume %.64q for your project", w.Needs.missingVolumes(h.Runner)[0])
}

func pilotNPUs(h *Host, _ *Work) string {
	return fmt.Sprintf("its pilots have too few NPUs (at most %d)", h.npus())
}

func pilotLimits(h *Host, _ *Work) string {
	var limits []string
	if cpus := h.Capacity.GetMaxCpus(); cpus > 0 {
		limits = append(limits, fmt.Sprintf("%g CPUs", cpus))
	}
	if memory := h.Capacity.GetMaxMemory(); memory > 0 {
		limits = append(limits, fmt.Sprintf("%dMiB", memory>>20))
	}
	return "its pilots have too few CPUs or too little memory (at most " + strings.Join(limits, " and ") + ")"
}
