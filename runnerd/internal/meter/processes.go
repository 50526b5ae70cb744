package meter

import (
	"time"

	"github.com/prometheus/procfs"
)

// tick is the unit of CPU times in /proc on the supported architectures.
const tick = 10 * time.Millisecond

// Processes are the host's processes at one time.
type Processes struct {
	byPID    map[int]procfs.ProcStat
	children map[int][]int
}

// ScanProcesses reads /proc in the order of PIDs. Parents usually come first, so a child
// that is reaped meanwhile is missed rather than counted twice. Processes that cannot be read
// are left out; their CPU time counts when their execution ends.
func ScanProcesses() Processes {
	p := Processes{map[int]procfs.ProcStat{}, map[int][]int{}}
	all, _ := procfs.AllProcs()
	for _, proc := range all {
		if stat, err := proc.Stat(); err == nil {
			p.byPID[stat.PID] = stat
			p.children[stat.PPID] = append(p.children[stat.PPID], stat.PID)
		}
	}
	return p
}

// Sandbox returns the CPU time and resident bytes of the sandbox whose main process is leader.
func (p Processes) Sandbox(leader int) (cpu time.Duration, memory uint64) {
	main, ok := p.byPID[leader]
	if !ok || main.PPID <= 1 { // the host's init adopted it
		return 0, 0
	}
	return p.Below(main.PPID)
}

// Below returns the CPU time and resident bytes of all that a sandbox's init has started.
// Init adopts orphans, and has the time of those that ended.
func (p Processes) Below(init int) (cpu time.Duration, memory uint64) {
	parent := p.byPID[init]
	cpu = time.Duration(parent.CUTime+parent.CSTime) * tick
	seen := map[int]bool{init: true}
	for todo := []int{init}; len(todo) > 0; todo = todo[1:] {
		for _, pid := range p.children[todo[0]] {
			if stat := p.byPID[pid]; !seen[pid] {
				seen[pid], todo = true, append(todo, pid)
				cpu += time.Duration(int(stat.UTime+stat.STime)+stat.CUTime+stat.CSTime) * tick
				memory += uint64(stat.ResidentMemory())
			}
		}
	}
	return cpu, memory
}
