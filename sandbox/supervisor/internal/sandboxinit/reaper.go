package sandboxinit

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// reapFlag, as init's first argument, makes it a nest's process 1 in place of the main process, whose
// arguments follow. It has that one's user and limits, and nothing of the sandbox's init.
// limitedReapFlag does that under a limit on processes.
const reapFlag, limitedReapFlag = "--reap", "--reap-limited"

// underReaper returns the arguments that run a main process under that program.
func underReaper(args []string, profile wire.Profile) []string {
	flag := reapFlag
	if profile.MaxProcesses > 0 {
		flag = limitedReapFlag
	}
	return append([]string{os.Args[0], "init", flag}, args...)
}

// takeThreads starts the threads that the limit has for the reaper, so that no other process can use them.
func takeThreads() {
	for n := range wire.ReaperThreads {
		if have, _ := proc.Numbers("/proc/self/task"); len(have) >= wire.ReaperThreads {
			return
		}
		reserveThreads(n)
		time.Sleep(time.Millisecond) // the runtime reuses only the threads that have become idle
	}
}

// runReaper does what docker-init does: it starts a program, passes signals on and reaps orphans.
// It returns the program's exit code, as a shell reports it.
func runReaper(args []string, limited bool) int {
	signals := make(chan os.Signal, 64)
	signal.Notify(signals)
	reserveThreads(1) // the processes may use up the runner's limit
	if limited {
		takeThreads()
	}
	main, err := startInForeground(args)
	if err != nil {
		fmt.Fprintf(os.Stderr, "init: cannot execute %s: %v\n", args[0], err)
		if errors.Is(err, unix.ENOENT) {
			return codeNotFound
		}
		return codeCannotRun
	}
	for {
		// The runtime sends itself SIGURG.
		if sig := (<-signals).(syscall.Signal); sig != unix.SIGCHLD && sig != unix.SIGURG {
			_ = unix.Kill(main, sig) // it may have ended
		}
		if code, ended := reapAll(main); ended {
			return code
		}
	}
}

const codeCannotRun, codeNotFound, codeSignaled = 126, 127, 128

// startInForeground gives the program its own process group, so that it gets the terminal's signals only once.
func startInForeground(args []string) (int, error) {
	_, noTerminal := unix.IoctlGetUint32(unix.Stdin, unix.TIOCGPGRP)
	attr := &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Setpgid: true, Foreground: noTerminal == nil}}
	worst := error(unix.ENOENT)
	for _, program := range wire.LookPath(args[0], os.Getenv("PATH")) {
		if err := unix.Access(program, unix.F_OK); err != nil { // each failed start would use a process id
			continue
		}
		pid, err := syscall.ForkExec(program, args, attr)
		if errors.Is(err, unix.ENOEXEC) {
			pid, err = syscall.ForkExec("/bin/sh", append([]string{"/bin/sh", program}, args[1:]...), attr)
		}
		if !errors.Is(err, unix.EACCES) {
			return pid, err
		}
		worst = err
	}
	return 0, worst
}

// reapAll collects the children that have ended, and reports whether main is one of them.
func reapAll(main int) (code int, ended bool) {
	for {
		var status syscall.WaitStatus
		switch pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil); {
		case errors.Is(err, unix.EINTR):
		case pid <= 0:
			return 0, false
		case pid == main && status.Signaled():
			return codeSignaled + int(status.Signal()), true
		case pid == main && status.Exited():
			return status.ExitStatus(), true
		}
	}
}
