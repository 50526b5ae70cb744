package hostlimits

import (
	"io/fs"
	"os"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox"
)

// threadsPerCPU covers Ray, which starts a worker of up to 86 threads for each CPU.
const threadsPerCPU = 128

// DefaultProcesses returns the default limit of one sandbox's processes and threads.
var DefaultProcesses = sync.OnceValue(func() int64 {
	return host{files: os.DirFS("/"), nproc: hardLimit(unix.RLIMIT_NPROC)}.defaultProcesses(runtime.NumCPU())
})

// defaultProcesses counts all of the host's CPUs, as programs do even where they may use only some.
// It grows only up to half of the threads that the daemon can have, so that one fork bomb leaves the rest.
func (h host) defaultProcesses(usableCPUs int) int64 {
	present, _ := fs.Glob(h.files, "sys/devices/system/cpu/cpu[0-9]*") // the pattern is well-formed
	limit := min(int64(threadsPerCPU*max(len(present), usableCPUs)), h.nproc/2)
	for _, l := range append(h.cgroupTasks(), h.sysctl("kernel.pid_max", threads), h.sysctl("kernel.threads-max", threads)) {
		if l.Value > 0 {
			limit = min(limit, l.Value/2)
		}
	}
	return max(limit, sandbox.DefaultMaxProcs)
}
