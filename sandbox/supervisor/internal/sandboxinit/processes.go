package sandboxinit

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
)

// marks tell which command a process descends from. A mark is a value of the hard limit on
// file locks, which Linux ignores. It survives fork, setsid, exec and a change of user, and
// needs neither a cgroup nor a process per command.
type marks struct{ highest, used uint64 }

func newMarks() marks {
	limit := unix.Rlimit{Max: unix.RLIM_INFINITY}
	_ = unix.Getrlimit(unix.RLIMIT_LOCKS, &limit)
	return marks{highest: max(min(limit.Max, 1<<40), 1)}
}

func (m *marks) next() uint64 {
	m.used++
	return m.highest - m.used%m.highest
}

// marked lists the living processes with a mark.
func marked(mark uint64) []int {
	return slices.DeleteFunc(others(), func(pid int) bool { return markOf(pid) != mark || stateOf(pid) == 0 })
}

// markOf returns 0 for a process without a mark.
func markOf(pid int) uint64 {
	limits, _ := os.ReadFile(fmt.Sprintf("/proc/%d/limits", pid))
	_, rest, _ := bytes.Cut(limits, []byte("Max file locks"))
	fields := bytes.Fields(rest)
	if len(fields) < 2 {
		return 0
	}
	mark, _ := strconv.ParseUint(string(fields[1]), 10, 64) // or it is "unlimited"
	return mark
}

// killEach lists again until nothing is new. A process can fork between the listing and the signal, but not after it.
func killEach(list func() []int) {
	killed := map[int]bool{}
	for more := true; more; {
		fresh := slices.DeleteFunc(list(), func(pid int) bool { return killed[pid] })
		for _, pid := range fresh {
			killed[pid] = true
		}
		signalEach(fresh, unix.SIGKILL)
		more = len(fresh) > 0
	}
}

// others lists all processes but init, in ascending order.
func others() []int {
	pids, _ := proc.Numbers("/proc")
	slices.Sort(pids)
	return slices.DeleteFunc(pids, func(pid int) bool { return pid == 1 })
}

// statThreads is the index of the number of threads in proc.StatFields.
const statThreads = 17

// stateOf returns 0 for a process that has ended.
func stateOf(pid int) byte {
	fields, err := proc.StatFields(pid)
	if err != nil || len(fields) <= statThreads || fields[0][0] == 'Z' && string(fields[statThreads]) == "1" {
		return 0
	}
	return fields[0][0]
}

func signalEach(pids []int, signals ...unix.Signal) {
	for _, sig := range signals {
		for _, pid := range pids {
			_ = unix.Kill(pid, sig) // it may have ended
		}
	}
}
