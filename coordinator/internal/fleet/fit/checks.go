package fit

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/coordinator/state"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Check is one requirement of work.
type Check struct {
	Reason Reason
	fails  func(*Host, *Work) bool
	// explain is called only after a failure, and only if somebody reads the message.
	explain message
}

type message func(*Host, *Work) string

func text(s string) message { return func(*Host, *Work) string { return s } }

func (c Check) saying(m message) Check { return Check{c.Reason, c.fails, m} }

func (c Check) ifReported() Check {
	return Check{c.Reason, func(h *Host, w *Work) bool { return h.reported() && c.fails(h, w) }, c.explain}
}

// Whether the runner takes work.
var (
	inScope = Check{OutOfScope,
		func(h *Host, w *Work) bool { return !state.AllowsRunner(w.Scope, h.Name) },
		func(_ *Host, w *Work) string { return "the token allows only " + strings.Join(w.Scope, ", ") }}
	inProject = Check{Project,
		func(h *Host, w *Work) bool { return !state.AllowsProject(h.Projects, w.Project) },
		func(_ *Host, w *Work) string { return fmt.Sprintf("it is not open to project %q", w.Project) }}
	connected = Check{Down,
		func(h *Host, _ *Work) bool { return !h.Up },
		text("it is not connected")}
	hasReported = Check{Down,
		func(h *Host, _ *Work) bool { return !h.reported() },
		text("it has not reported its capacity")}
	executes = Check{Storage,
		func(h *Host, _ *Work) bool { return h.Storage },
		text("it only stores data")}
	takesDirectWork = Check{Pilot,
		func(h *Host, _ *Work) bool { return h.Pilot && !h.Pooled },
		text("it gets its work from its pool's queue")}
	notCordoned = Check{Cordoned,
		func(h *Host, _ *Work) bool { return h.Schedule == skerryv1.RunnerCordoned },
		text("it takes no new workspaces (skerry runner uncordon)")}
	notDraining = Check{Draining,
		func(h *Host, _ *Work) bool { return h.Schedule != "" && h.Schedule != skerryv1.RunnerCordoned },
		func(h *Host, _ *Work) string {
			return "it is " + h.Schedule + " and takes no work (skerry runner uncordon)"
		}}
	healthy = Check{Unhealthy,
		func(h *Host, _ *Work) bool { return h.LaunchProblem != "" },
		func(h *Host, _ *Work) string { return h.LaunchProblem }}
	vacant = Check{Occupied,
		func(h *Host, _ *Work) bool { return h.Occupied },
		text("the agent has a workspace there already")}
	knowsInstances = Check{TooOld,
		func(h *Host, _ *Work) bool { return h.Instances == nil },
		text("it is too old for instances")}
	runsInstances = Check{Unhealthy,
		func(h *Host, _ *Work) bool { return h.Instances.GetSummary().GetProblem() != "" },
		func(h *Host, _ *Work) string { return h.Instances.GetSummary().GetProblem() }}
	knowsOptions = Check{TooOld,
		func(h *Host, w *Work) bool { return h.APILevel < w.Needs.APILevel },
		text("it is too old for an option of the request")}
	runsGroups = Check{Network,
		func(h *Host, w *Work) bool { return w.Grouped && h.Instances.GetProxyOnly() != "" },
		func(h *Host, _ *Work) string { return "it cannot run groups: " + h.Instances.GetProxyOnly() }}
	servesHostPorts = Check{Network,
		func(h *Host, w *Work) bool { return w.HostPorts && h.Instances.GetProxyOnly() != "" },
		func(h *Host, _ *Work) string { return "it has no host ports: " + h.Instances.GetProxyOnly() }}
	knowsGangs = Check{TooOld,
		func(h *Host, _ *Work) bool { return h.Gangs == nil },
		text("it is too old for gangs")}
)

// Whether it has what the work needs.
var (
	hasLabels = Check{Label,
		func(h *Host, w *Work) bool { return unmetCondition(h, w) >= 0 },
		explainLabel}
	hasTier = Check{Tier,
		func(h *Host, w *Work) bool { return w.Tier != "" && !AtLeast(h.Tier, w.Tier) },
		func(h *Host, w *Work) string {
			return fmt.Sprintf("its sandbox is %s, weaker than %s", cmp.Or(h.Tier, "none"), w.Tier)
		}}
	hasNPUs = Check{NPU,
		func(h *Host, w *Work) bool { return h.npus() < w.NPU },
		func(h *Host, w *Work) string { return fmt.Sprintf("it offers %d NPUs, %d needed", h.npus(), w.NPU) }}
	hasEnvironment = Check{Environment,
		func(h *Host, w *Work) bool {
			return w.Environment != "" && !slices.Contains(h.Environments, w.Environment)
		},
		func(_ *Host, w *Work) string { return fmt.Sprintf("it does not have environment %q", w.Environment) }}
	hasVolumes = Check{Volume,
		func(h *Host, w *Work) bool { return len(w.Needs.missingVolumes(h.Runner)) > 0 },
		func(h *Host, w *Work) string {
			return fmt.Sprintf("it lacks the volumes %.200s", strings.Join(w.Needs.missingVolumes(h.Runner), ", "))
		}}
	hasNetwork = Check{Network,
		lacksNetwork,
		func(_ *Host, w *Work) string {
			return fmt.Sprintf("it has no network policy %.64q for the token", w.Network)
		}}
	hasHostNetwork = Check{Network,
		func(h *Host, w *Work) bool { return w.LacksHostNetwork(h.Gangs) },
		func(_ *Host, w *Work) string {
			return fmt.Sprintf("it has no host network policy %.64q for your token", w.Network)
		}}
	runsImage = Check{Architecture,
		func(h *Host, w *Work) bool {
			return h.Instances != nil && w.Architecture != "" && !h.Runs(w.Architecture)
		},
		func(h *Host, w *Work) string {
			return fmt.Sprintf("it is %s, and the image is for %s, which it does not emulate (images.emulate)", h.Architecture(), w.Architecture)
		}}
	hasNodes = Check{Nodes,
		func(h *Host, w *Work) bool { return w.Nodes > max(h.Nodes, 1) },
		func(h *Host, _ *Work) string {
			return fmt.Sprintf("its jobs have too few nodes (at most %d)", max(h.Nodes, 1))
		}}
	hasTime = Check{Time,
		func(h *Host, w *Work) bool { return h.Longest != 0 && w.Timeout > h.Longest },
		text("its allocations are shorter than the time limit")}
)

// withinLimits checks the maximums for one execution. prefix precedes the field in the message.
func withinLimits(prefix string) Check {
	return Check{Resources,
		func(h *Host, w *Work) bool { return w.Needs.Check(prefix, h.Runner) != nil },
		func(h *Host, w *Work) string { return w.Needs.Check(prefix, h.Runner).Error() }}
}

func unmetCondition(h *Host, w *Work) int {
	return slices.IndexFunc(w.Selector, func(c Condition) bool { return !c.Holds(h.Labels) })
}

func explainLabel(h *Host, w *Work) string {
	c := w.Selector[unmetCondition(h, w)]
	if value, ok := h.Labels[c.Key]; ok {
		return fmt.Sprintf("it does not match %s: its %s is %q", c, c.Key, value)
	}
	return fmt.Sprintf("it does not match %s: its %s is not set", c, c.Key)
}

func lacksNetwork(h *Host, w *Work) bool {
	if w.OnHost {
		return len(h.Gangs.GetNetworks()) == 0 || w.LacksHostNetwork(h.Gangs)
	}
	networks := h.Instances.GetPublicNetworks()
	if w.Granted {
		networks = h.Instances.GetNetworks()
	}
	return w.Network != "" && w.Network != skerryv1.NetworkNone && !slices.Contains(networks, w.Network)
}
