package shim

import (
	"fmt"

	"skerry.internal/sandbox/supervisor/internal/proc"
)

// noteRefusedForks names the limit of processes if the cgroups have refused more than before of them.
// Programs often hang then, or fail with a message that does not name the cause.
func (p *process) noteRefusedForks(cgroups proc.Cgroups, before int64) {
	refused, limit := cgroups.RefusedForks()
	if refused <= before || p.spec.Serve {
		return
	}
	which := fmt.Sprintf("the runner's limits.processes is %d", limit)
	if uint64(limit) != p.spec.Limits.MaxProcs { // pids.max then includes init's threads
		which = "the instance has its own limit, max_processes or --pids-limit"
	}
	p.notes = append(p.notes, fmt.Sprintf("the kernel refused %d new process(es) or thread(s): %s", refused-before, which))
}
