package meter

import (
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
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
	for _, pid := range p.descendants(init) {
		stat := p.byPID[pid]
		cpu += time.Duration(int(stat.UTime+stat.STime)+stat.CUTime+stat.CSTime) * tick
		memory += uint64(stat.ResidentMemory())
	}
	return cpu, memory
}

// Activity is about the CPU time of a sandbox, including its init. It uses the processes'
// clocks instead of ticks, so it differs from an earlier result whenever one of them has run.
func (p Processes) Activity(init int) (cpu time.Duration) {
	for _, pid := range append(p.descendants(init), init) {
		const scheduler = 2 // CPUCLOCK_SCHED, as in clock_getcpuclockid(3)
		var clock unix.Timespec
		_ = unix.ClockGettime(^int32(pid)<<3|scheduler, &clock) // a process that has ended counts as 0
		stat := p.byPID[pid]
		cpu += time.Duration(clock.Nano()) + time.Duration(stat.CUTime+stat.CSTime)*tick
	}
	return cpu
}

func (p Processes) descendants(root int) []int {
	all, seen := []int{root}, map[int]bool{root: true}
	for i := 0; i < len(all); i++ {
		for _, pid := range p.children[all[i]] {
			if !seen[pid] {
				seen[pid], all = true, append(all, pid)
			}
		}
	}
	return all[1:]
}
