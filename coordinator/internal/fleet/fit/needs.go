package fit

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/internal/api/resources"
	"skerry.internal/internal/base/netfallback"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Needs are the resources and data that a command requests. Sizes are in bytes.
type Needs struct {
	CPUs        float64
	Memory, Shm int64
	Volumes     []string
	// APILevel is the lowest that supports the command's options.
	APILevel uint32
	// HostNetwork is the network policy of a gang, or "".
	HostNetwork string
	// Network is the policy that any other command names, or "".
	Network string
}

// Check returns an error if a runner's maximums are too low. prefix precedes the
// name of the field.
func (n Needs) Check(prefix string, r Runner) error {
	return resources.Request{CPUs: n.CPUs, Memory: n.Memory, Shm: n.Shm}.Check(prefix, r.Capacity)
}

func (n Needs) missingVolumes(r Runner) []string {
	return slices.DeleteFunc(slices.Clone(n.Volumes), func(name string) bool { return slices.Contains(r.Volumes, name) })
}

func (n Needs) lacksNetwork(r Runner) bool {
	_, fallback := netfallback.Split(r.Tier)
	if n.Network == netfallback.Host || fallback != "" && n.Network != "" && n.Network != skerryv1.NetworkNone {
		return !slices.Contains(r.HostNetworks, n.Network)
	}
	return n.HostNetwork != "" && !slices.Contains(r.HostNetworks, n.HostNetwork)
}

func (n Needs) waits(r Runner) bool {
	return n.CPUs > r.Capacity.GetCpusFree() || uint64(cmp.Or(n.Memory, n.Shm)) > r.Capacity.GetMemoryFree()
}

// prefer puts runners that would refuse the command last.
func (n Needs) prefer(a, b Runner) int {
	return cmp.Or(falseFirst(a.APILevel < n.APILevel, b.APILevel < n.APILevel), falseFirst(n.lacksNetwork(a), n.lacksNetwork(b)),
		cmp.Compare(len(n.missingVolumes(a)), len(n.missingVolumes(b))))
}

func (n Needs) weights(r Runner) (out []string) {
	if missing := n.missingVolumes(r); len(missing) > 0 {
		out = append(out, fmt.Sprintf("lacks the volumes %.200s", strings.Join(missing, ", ")))
	} else if len(n.Volumes) > 0 {
		out = append(out, "has the volumes")
	}
	if n.CPUs > 0 || n.Memory > 0 {
		free := fmt.Sprintf("%v CPUs and %s of memory free", r.Capacity.GetCpusFree(), resources.Size(int64(r.Capacity.GetMemoryFree())))
		if n.waits(r) {
			free += ": it would wait"
		}
		out = append(out, free)
	}
	return out
}
