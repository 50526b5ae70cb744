package proc

import "slices"

// RefusedForks returns how many new processes and threads the pids cgroup has refused, and
// then also its limit. Both are 0 without that cgroup.
func (g Cgroups) RefusedForks() (refused, limit int64) {
	for _, dir := range g {
		if slices.Contains(dir.Controllers, "pids") {
			if refused, _ = cgroupKey(dir.Path, "pids.events", "max"); refused > 0 {
				limit, _ = cgroupNumber(dir.Path, "pids.max")
			}
		}
	}
	return refused, limit
}
