package fit

import (
	"math"
	"slices"
	"time"

	"skerry.internal/internal/api/visit"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Host is a runner, or a pilot that a pool could start.
type Host struct {
	Runner
	// Instances and Gangs are nil for a runner that is down or too old.
	Instances *skerryv1.InstanceReport
	Gangs     *skerryv1.GangReport
	// Scheduling is nil for a runner that is down, or that takes no visits.
	Scheduling *skerryv1.SchedulingReport
	// Pooled marks a pilot whose pool accepts the work.
	Pooled bool
	// Projects may use its pool. Empty means all.
	Projects []string
	// Nodes is how many its job has, or can have.
	Nodes uint32
	// Longest is the longest time limit that it accepts; 0: any.
	Longest time.Duration
}

// Architecture is empty without a report of instances.
func (h *Host) Architecture() string { return h.Instances.GetSummary().GetArchitecture() }

// Runs reports whether h has an architecture, or emulates it.
func (h *Host) Runs(architecture string) bool {
	return architecture == h.Architecture() || slices.Contains(h.Instances.GetSummary().GetEmulates(), architecture)
}

// reported is false while the runner's devices, volumes and networks are unknown.
func (h *Host) reported() bool { return h.Up && h.Capacity != nil }

func (h *Host) npus() uint32 { return h.Devices[skerryv1.DeviceNPU].Count }

// Work is what a workspace, an instance, a rank or a pooled command needs.
type Work struct {
	Request
	// Project is the agent's. Only pools read it.
	Project string
	// Network is the policy. Granted says that it need not be public.
	Network string
	Granted bool
	// Grouped marks an instance in a group.
	Grouped bool
	// HostPorts marks one that connects to its client's host.
	HostPorts bool
	// OnHost marks an instance on the host's network. Without Network, its runner chooses the policy.
	OnHost bool
	// Architecture is empty if the work has no image, or may take any variant of a registry's.
	Architecture string
	Nodes        uint32
	// Timeout is its time limit.
	Timeout time.Duration
	// ChipKind and Workload are those of a command or a job. They may be empty.
	ChipKind, Workload string
	// Home is the runner of a workspace that may visit. SameLabels are those in which another must equal it.
	Home       *Host
	SameLabels []string
	// Command is such work as the rule of visits sees it. Terms are nil if the home has resolved no settings for it.
	Command visit.Command
	Terms   *skerryv1.HomeTerms
	// Owner is the host user that the home gives a command with volumes. It is nil before the home has accepted the command.
	Owner *skerryv1.HostOwner
	// Joins is set if it must run beside another execution.
	Joins bool
}

// WorkOf describes a queued request, whose token has the runner scope.
func WorkOf(h *skerryv1.Held, scope []string) *Work {
	w := &Work{Nodes: h.GetNodes(), Timeout: time.Duration(h.GetTimeoutS()) * time.Second}
	w.Scope, w.NPU = scope, h.GetNpus()
	w.Needs = Needs{CPUs: h.GetCpus(), Memory: int64(min(h.GetMemory(), math.MaxInt64)), Volumes: h.GetVolumes()}
	w.Tier, w.Network, w.Needs.APILevel = h.GetRequireTier(), h.GetNetwork(), h.GetApiLevel()
	w.ChipKind, w.Workload = h.GetNpuKind(), h.GetWorkloadId()
	for _, text := range h.GetSelector() {
		if c, err := ParseCondition(text); err == nil { // routing has checked it
			w.Selector = append(w.Selector, c)
		}
	}
	return w
}

// CommandOf describes a held command of a permanent runner to the rule of visits.
func CommandOf(h *skerryv1.Held) visit.Command {
	c := visit.Command{Project: h.GetProject(), Network: h.GetNetwork(), Workload: h.GetWorkloadId(), Volumes: h.GetVolumes(),
		Chips: h.GetNpus() > 0, Image: h.GetHasImage(), Timeout: time.Duration(h.GetTimeoutS()) * time.Second,
		Grace: time.Duration(h.GetGraceS()) * time.Second, CPUs: h.GetCpus(), Shm: int64(min(h.GetShm(), math.MaxInt64))}
	c.Gang = h.GetNodes() > 1
	if h.GetRequestsMemory() {
		c.Memory = int64(min(h.GetMemory(), math.MaxInt64))
	}
	return c
}

// LacksHostNetwork reports whether a runner would refuse the network policy to a rank.
func (w *Work) LacksHostNetwork(r *skerryv1.GangReport) bool {
	offered := slices.Contains(r.GetNetworks(), w.Network) && (w.Granted || slices.Contains(r.GetPublicNetworks(), w.Network))
	return w.Network != "" && !offered
}
