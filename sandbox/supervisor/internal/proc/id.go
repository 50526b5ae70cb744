// Package proc identifies and kills Linux processes, and manages their cgroups.
package proc

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// ID names a process beyond pid reuse: together with the boot id, a pid and
// its start time are unique.
type ID struct {
	PID int `json:"pid"`
	// StartTicks is field 22 of /proc/PID/stat: clock ticks since boot.
	StartTicks uint64 `json:"startTicks"`
}

func BootID() (string, error) {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", fmt.Errorf("read boot id: %w", err)
	}
	return strings.TrimSpace(string(b)), nil
}

// StatFields returns /proc/PID/stat from its third field, the state, onwards.
func StatFields(pid int) ([][]byte, error) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return nil, fmt.Errorf("identify process: %w", err)
	}
	// The command name, in parentheses, may itself hold spaces and parentheses.
	fields := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:])
	if len(fields) < 20 {
		return nil, fmt.Errorf("identify process %d: short stat line", pid)
	}
	return fields, nil
}

// Identify reads who pid is right now, and its parent.
func Identify(pid int) (ID, int, error) {
	fields, err := StatFields(pid)
	if err != nil {
		return ID{}, 0, err
	}
	start, err := strconv.ParseUint(string(fields[19]), 10, 64)
	if err != nil {
		return ID{}, 0, fmt.Errorf("identify process %d: %w", pid, err)
	}
	parent, err := strconv.Atoi(string(fields[1]))
	if err != nil {
		return ID{}, 0, fmt.Errorf("identify process %d: %w", pid, err)
	}
	return ID{PID: pid, StartTicks: start}, parent, nil
}

// open gives a pidfd, or false when the process is gone.
func (p ID) open() (int, bool, error) {
	if p.PID == 0 {
		return -1, false, nil
	}
	fd, err := unix.PidfdOpen(p.PID, 0)
	if errors.Is(err, unix.ESRCH) {
		return -1, false, nil
	}
	if err != nil {
		return -1, false, fmt.Errorf("open process %d: %w", p.PID, err)
	}
	now, _, err := Identify(p.PID)
	if err != nil || now != p {
		unix.Close(fd)
		return -1, false, nil //nolint:nilerr // it is gone: somebody else has its number
	}
	return fd, true, nil
}

// KillAndWait ends the process and returns when it is gone. For pid 1 of a
// namespace that means that everything in the namespace is gone too: the kernel
// reports its end only after it has killed and reaped the rest.
func (p ID) KillAndWait() error {
	fd, alive, err := p.open()
	if LacksPidfd(err) {
		return p.killAndPoll()
	}
	if err != nil || !alive {
		return err
	}
	defer unix.Close(fd)
	if err := unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0); err != nil && err != unix.ESRCH {
		return fmt.Errorf("kill process %d: %w", p.PID, err)
	}
	return WaitReadable(fd)
}

func WaitReadable(fd int) error {
	for {
		_, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, -1)
		if err == nil {
			return nil
		}
		if err != unix.EINTR {
			return fmt.Errorf("poll: %w", err)
		}
	}
}

func UnescapeMountPoint(point string) string {
	if !strings.Contains(point, `\`) {
		return point
	}
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(point)
}

// Numbers lists the numeric names in a directory of /proc: processes, threads or descriptors.
func Numbers(dir string) (numbers []int, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if n, err := strconv.Atoi(e.Name()); err == nil {
			numbers = append(numbers, n)
		}
	}
	return numbers, err
}

// ReadPIDs returns the processes that a file lists, or none if it cannot be read.
func ReadPIDs(path string) (pids []int) {
	text, _ := os.ReadFile(path)
	for field := range bytes.FieldsSeq(text) {
		if pid, err := strconv.Atoi(string(field)); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}
