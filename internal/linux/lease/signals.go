package lease

import (
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

var (
	// A terminal sends groupSignals to all processes of a job, so the command's whole group gets them.
	groupSignals   = []os.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGWINCH, unix.SIGCONT}
	processSignals = []os.Signal{unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2, unix.SIGALRM, unix.SIGABRT}
)

// catchSignals leaves those that are ignored, as after nohup. It also catches SIGTSTP, because a
// suspended command would keep its devices.
func catchSignals() chan os.Signal {
	caught := make(chan os.Signal, 16)
	for _, sig := range slices.Concat(groupSignals, processSignals, []os.Signal{unix.SIGTSTP}) {
		if !signal.Ignored(sig) {
			signal.Notify(caught, sig)
		}
	}
	return caught
}

// deliverSignals kills the command when its caller has ended.
func deliverSignals(caller conn, pid int) {
	for {
		var sig syscall.Signal
		switch _, err := caller.receive(&sig); { // the command may have ended before any of these
		case err != nil:
			_ = unix.Kill(pid, unix.SIGKILL)
			return
		case slices.Contains(groupSignals, os.Signal(sig)):
			_ = unix.Kill(-pid, sig)
		case slices.Contains(processSignals, os.Signal(sig)):
			_ = unix.Kill(pid, sig)
		}
	}
}

// exit ends the process. It bypasses the runtime, which prints its stacks for some signals and ignores others.
func (e *End) exit() {
	if e.Text != "" {
		fmt.Fprintln(os.Stderr, Name+":", e.Text)
	}
	if e.Signal == 0 {
		os.Exit(e.Code)
	}
	runtime.LockOSThread()
	var defaultAction [4]uint64
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) // its core is of no use
	_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(e.Signal), uintptr(unsafe.Pointer(&defaultAction)), 0, 8, 0, 0)
	_ = unix.Tgkill(os.Getpid(), unix.Gettid(), unix.Signal(e.Signal))
	os.Exit(128 + e.Signal)
}
