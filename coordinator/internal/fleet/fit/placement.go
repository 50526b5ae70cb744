package fit

import (
	"cmp"
	"fmt"
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Policies: what decides between runners that are equally near to the data.
const (
	// Spread takes the least busy runner and, of equally busy ones, the one with the
	// fewest workspaces per slot.
	Spread = "spread"
	// Pack fills the busiest one that still has a free slot, so that others stay
	// empty for large work.
	Pack = "pack"
)

// Runner is what is known of one. Slices and maps are only read.
type Runner struct {
	Name   string
	Labels map[string]string
	Tier   string
	Slots  uint32
	// Busy is how many executions run or wait there.
	Busy uint32
	Up   bool
	// Schedule is "", "cordoned", "draining" or "drained".
	Schedule string
	// Devices that it offers, by kind, and how many of them nobody has.
	Devices      map[string]Devices
	Environments []string
	// Replicas is how many of the agent's workspaces have their latest state there.
	Replicas int
	// Occupied: the agent has a workspace there already.
	Occupied bool
	// Workspaces is how many it has, of all agents.
	Workspaces uint32
	// LaunchProblem is why it cannot start commands; "": it can.
	LaunchProblem string
	// Capacity is nil if it is unknown.
	Capacity *skerryv1.Capacity
	// Volumes are those that the agent may mount there.
	Volumes  []string
	APILevel uint32
	// Storage runners and pilots get workspaces only through pools.
	Storage, Pilot bool
	// HostNetworks are its network policies that give the host's network.
	HostNetworks []string
}

// Devices are counted alike: each is as good as another.
type Devices struct{ Count, Free uint32 }

// Request is what the workspace needs. The zero value needs nothing.
type Request struct {
	// Scope are the runners that the token may use; empty: all.
	Scope       []string
	Selector    []Condition
	Tier        string
	NPU         uint32
	Environment string
	// Policy is Spread unless it is Pack.
	Policy string
	Needs  Needs
}

// Reason says in one word why a runner is not taken.
type Reason string

// Reasons of the checks.
const (
	OutOfScope   Reason = "out_of_scope"
	Down         Reason = "down"
	Storage      Reason = "storage"
	Pilot        Reason = "pilot"
	Cordoned     Reason = "cordoned"
	Draining     Reason = "draining"
	Unhealthy    Reason = "unhealthy"
	Occupied     Reason = "workspace"
	Label        Reason = "label"
	Tier         Reason = "tier"
	NPU          Reason = "npu"
	Environment  Reason = "environment"
	Resources    Reason = "resources"
	TooOld       Reason = "too_old"
	Volume       Reason = "volume"
	Network      Reason = "network"
	Architecture Reason = "architecture"
	Project      Reason = "project"
	Nodes        Reason = "nodes"
	Time         Reason = "time"
)

// Candidate is a runner that can be taken, and what weighs for and against it.
type Candidate struct {
	Runner  string
	Reasons []string
}

// Rejection is a runner that cannot, and why not.
type Rejection struct {
	Runner  string
	Reason  Reason
	Message string
}

// Decision names every runner once: candidates by preference, rejections by name.
type Decision struct {
	Candidates []Candidate
	Rejected   []Rejection
}

// Place decides. The order of runners does not matter.
func (l List) Place(runners []Runner, req Request) Decision {
	var fit []Runner
	var d Decision
	h, w := &Host{}, &Work{Request: req}
	for _, r := range runners {
		h.Runner = r
		if why := l.Reject(h, w); why.Reason != "" {
			d.Rejected = append(d.Rejected, why)
			continue
		}
		fit = append(fit, r)
	}
	slices.SortFunc(fit, func(a, b Runner) int { return Prefer(a, b, req) })
	for _, r := range fit {
		d.Candidates = append(d.Candidates, Candidate{r.Name, weights(r, req)})
	}
	slices.SortFunc(d.Rejected, func(a, b Rejection) int { return cmp.Compare(a.Runner, b.Runner) })
	return d
}

// Best is the first of Place's candidates; "": there is none. It weighs no
// reasons up and orders nothing, which counts where there are thousands.
func (l List) Best(runners []Runner, req Request) string {
	var best *Runner
	h, w := &Host{}, &Work{Request: req}
	for i := range runners {
		h.Runner = runners[i]
		if l.Fits(h, w) && (best == nil || Prefer(runners[i], *best, req) < 0) {
			best = &runners[i]
		}
	}
	if best == nil {
		return ""
	}
	return best.Name
}

// Prefer orders runners that fit: volumes, devices and resources that are free now, data that lies there,
// a free slot, the policy's load, the name.
func Prefer(a, b Runner, req Request) int {
	load := compareLoad(a, b)
	if req.Policy == Pack {
		load = -load
	} else if load == 0 {
		load = cmp.Compare(uint64(a.Workspaces)*uint64(slots(b)), uint64(b.Workspaces)*uint64(slots(a)))
	}
	return cmp.Or(req.Needs.prefer(a, b), falseFirst(waits(a, req), waits(b, req)), falseFirst(req.Needs.waits(a), req.Needs.waits(b)),
		cmp.Compare(b.Replicas, a.Replicas), falseFirst(full(a), full(b)), load, cmp.Compare(a.Name, b.Name))
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// waits tells whether the request would wait there for devices.
func waits(r Runner, req Request) bool { return r.Devices[skerryv1.DeviceNPU].Free < req.NPU }

func full(r Runner) bool { return r.Busy >= slots(r) }

// compareLoad compares busy parts of the slots without rounding; of full
// runners the one with the longer queue for a slot is busier, too.
func compareLoad(a, b Runner) int {
	return cmp.Compare(uint64(a.Busy)*uint64(slots(b)), uint64(b.Busy)*uint64(slots(a)))
}

func slots(r Runner) uint32 { return max(r.Slots, 1) }

func weights(r Runner, req Request) []string {
	out := req.Needs.weights(r)
	if r.Replicas > 0 {
		out = append(out, fmt.Sprintf("has the latest state of %d of the agent's workspaces", r.Replicas))
	}
	if req.NPU > 0 {
		npus := fmt.Sprintf("%d of %d NPUs free", r.Devices[skerryv1.DeviceNPU].Free, r.Devices[skerryv1.DeviceNPU].Count)
		if waits(r, req) {
			npus += ": it would wait for them"
		}
		out = append(out, npus)
	}
	busy := fmt.Sprintf("%d of %d slots busy", r.Busy, slots(r))
	if full(r) {
		busy += ": new work would wait"
	} else if req.Policy == Pack {
		busy += ": the pack policy prefers busier runners"
	}
	out = append(out, busy)
	if r.Workspaces > 0 && req.Policy != Pack {
		out = append(out, fmt.Sprintf("workspaces: %d", r.Workspaces))
	}
	return out
}
