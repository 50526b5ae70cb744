package meter

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// commandBytes is shared by the commands of one list.
	commandBytes = 1 << 20
	// ptsMajor is the device number of pseudo-terminals, and overflowUID stands for a user outside a namespace.
	ptsMajor, overflowUID = 136, 65534
)

// List describes all that a sandbox's init has started. If its main process has a PID namespace
// below init's, it lists only that one, as ps in the sandbox would.
func (p Processes) List(init int) []*skerryv1.InstanceProcess {
	statuses := innermost(p.descendants(init))
	inside := map[int]uint32{}
	for pid, status := range statuses {
		inside[pid] = uint32(status.NSpids[len(status.NSpids)-1])
	}
	var uptime unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime) // every supported kernel has it
	booted := time.Now().Add(-time.Duration(uptime.Nano()))
	var list []*skerryv1.InstanceProcess
	for pid, status := range statuses {
		stat := p.byPID[pid]
		list = append(list, &skerryv1.InstanceProcess{
			Pid: inside[pid], ParentPid: inside[stat.PPID], Uid: userInside(pid, status.UIDs[1]),
			State: stat.State, Name: strings.ToValidUTF8(stat.Comm, "?"), Command: commandOf(pid, commandBytes/len(statuses)), Terminal: terminalName(uint64(stat.TTY)),
			Started: timestamppb.New(booted.Add(time.Duration(stat.Starttime) * tick)), CpuMs: uint64(stat.UTime+stat.STime) * uint64(tick.Milliseconds()),
			ResidentBytes: uint64(stat.ResidentMemory()), VirtualBytes: uint64(stat.VSize), Threads: uint32(stat.NumThreads),
		})
	}
	slices.SortFunc(list, func(a, b *skerryv1.InstanceProcess) int { return cmp.Compare(a.Pid, b.Pid) })
	return list
}

// innermost returns the processes of the deepest PID namespace, without those that have ended.
func innermost(pids []int) map[int]procfs.ProcStatus {
	statuses, depth := map[int]procfs.ProcStatus{}, 1
	for _, pid := range pids {
		proc, err := procfs.NewProc(pid)
		if err != nil {
			continue
		}
		status, err := proc.NewStatus()
		if err != nil || len(status.NSpids) < depth {
			continue
		}
		if len(status.NSpids) > depth {
			depth = len(status.NSpids)
			clear(statuses)
		}
		statuses[pid] = status
	}
	return statuses
}

// userInside translates a user of the host for a process's user namespace.
func userInside(pid int, uid uint64) uint32 {
	ranges, _ := os.ReadFile(fmt.Sprintf("/proc/%d/uid_map", pid)) // it may have ended
	for line := range strings.Lines(string(ranges)) {
		var inside, host, count uint64
		if _, err := fmt.Sscan(line, &inside, &host, &count); err == nil && uid >= host && uid-host < count {
			return uint32(inside + uid - host)
		}
	}
	return overflowUID
}

// commandOf returns "" for a process that has ended.
func commandOf(pid, limit int) string {
	f, err := os.Open(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil {
		return ""
	}
	defer f.Close()
	args, _ := io.ReadAll(io.LimitReader(f, int64(limit)))
	return strings.ToValidUTF8(strings.ReplaceAll(strings.TrimRight(string(args), "\x00"), "\x00", " "), "?")
}

func terminalName(device uint64) string {
	if unix.Major(device) != ptsMajor {
		return ""
	}
	return fmt.Sprint("pts/", unix.Minor(device))
}
