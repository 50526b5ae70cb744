package proc

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// LacksPidfd reports whether pidfd_open failed because the kernel predates 5.3, or
// because a container's seccomp filter does.
func LacksPidfd(err error) bool { return errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EPERM) }

// exited is true when a pidfd would be readable. A zombie main thread is not
// enough, because it is init's last thread that empties the PID namespace.
func (p ID) exited() (bool, error) {
	fields, err := StatFields(p.PID)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	state, threads, start := string(fields[0]), string(fields[17]), string(fields[19])
	return start != strconv.FormatUint(p.StartTicks, 10) || state == "Z" && threads == "1", nil
}

// Signal uses fd if that is a pidfd. Otherwise it checks the start time first; a
// wrong process is hit only if the PID is reused between the two system calls.
func (p ID) Signal(fd int, sig unix.Signal) error {
	if err := unix.PidfdSendSignal(fd, sig, nil, 0); err == nil || errors.Is(err, unix.ESRCH) {
		return err
	}
	exited, err := p.exited()
	if err != nil {
		return err
	}
	if exited {
		return unix.ESRCH
	}
	return unix.Kill(p.PID, sig)
}

func (p ID) killAndPoll() error {
	if err := p.Signal(-1, unix.SIGKILL); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("kill process %d: %w", p.PID, err)
	}
	p.pollExit()
	return nil
}

// pollExit retries after an error, such as EMFILE, which proves no exit.
func (p ID) pollExit() {
	for pause := 200 * time.Microsecond; ; pause = min(2*pause, 50*time.Millisecond) {
		if exited, _ := p.exited(); exited {
			return
		}
		time.Sleep(pause)
	}
}

// ExitEvent returns a descriptor that becomes readable when the process has exited.
// Polling starts only once the process has closed its end of conn.
func (p ID) ExitEvent(conn int) (int, error) {
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		return -1, err
	}
	wire.ResizePipe(pipe[0], wire.SignalPipe)
	go func() {
		defer unix.Close(pipe[1])
		for {
			if _, err := unix.Poll([]unix.PollFd{{Fd: int32(conn)}}, -1); !errors.Is(err, unix.EINTR) {
				break
			}
		}
		p.pollExit()
	}()
	return pipe[0], nil
}
