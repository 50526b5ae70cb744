package shim

import (
	"fmt"
	"os"
	"time"

	"skerry.internal/internal/linux/ondemand"
)

// An image server's memory grows with the number of reads that a sandbox has in flight, so it counts as the
// sandbox's. The server stays out of the sandbox's own cgroups: a limit that ended it would turn the task's
// failure into the cluster's.
const (
	// serverAllowance is more than ordinary work makes a server use. It does not count, so that a task
	// which fits its limit with a complete image also fits with an incomplete one.
	serverAllowance = 64 << 20
	serverCheck     = 100 * time.Millisecond
)

// countImageServer returns when the server has ended. It looks only after the server has had work, or while that is large.
func (s *sandbox) countImageServer(server *ondemand.Server) {
	_ = s.cgroups.EnterBeside(server.PID) // the runner's admission still measures its memory
	for range server.Asked {
		for large := true; large; {
			time.Sleep(serverCheck)
			excess := max(anonymousMemory(server.PID)-serverAllowance, 0)
			s.memory.Charge(excess)
			large = excess > 0
			if large && s.exceedsCgroup(excess) {
				s.oom.Add()
				s.reaper.kill()
				return
			}
		}
	}
}

func (s *sandbox) exceedsCgroup(bytes int64) bool {
	left, limited := s.cgroups.MemoryLeft()
	return limited && bytes > left
}

// anonymousMemory returns 0 for a process that has ended.
func anonymousMemory(pid int) int64 {
	var size, resident, shared int64
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	_, _ = fmt.Sscan(string(text), &size, &resident, &shared)
	return (resident - shared) * int64(os.Getpagesize())
}
