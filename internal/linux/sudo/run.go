package sudo

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/userns"
)

// run returns the program's exit status. This process stays, because its caller may signal it
// but not the program.
func (r *request) run(c Config) (int, error) {
	runtime.LockOSThread() // the program dies with this thread
	signals := make(chan os.Signal, 16)
	for _, sig := range []os.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2, unix.SIGALRM} {
		if !signal.Ignored(sig) { // as after nohup
			signal.Notify(signals, sig)
		}
	}
	pid, err := r.start(c)
	if err != nil || r.background {
		return 0, err
	}
	// A pipe must end when the program closes it.
	os.Stdin.Close()
	os.Stdout.Close()
	go relay(signals, pid)
	for {
		var status syscall.WaitStatus
		if _, err := syscall.Wait4(pid, &status, 0, nil); !errors.Is(err, unix.EINTR) {
			return exitLike(status), err
		}
	}
}

func (r *request) start(c Config) (int, error) {
	program, err := r.lookPath()
	if err != nil {
		return 0, err
	}
	sys := &syscall.SysProcAttr{Setsid: r.background}
	if !r.background {
		sys.Pdeathsig = unix.SIGKILL
	}
	if c.OneID {
		userns.Alias(sys, int(r.user.UID), int(r.user.GID))
	} else {
		sys.Credential = &syscall.Credential{Uid: r.user.UID, Gid: r.user.GID, Groups: r.user.Groups, NoSetGroups: c.KeepGroups}
	}
	if c.Owner.IsCaller() && r.user.UID != c.Owner.UID {
		userns.Exchange(sys, 0, 0)
	}
	attr := &syscall.ProcAttr{Env: r.environ(), Files: []uintptr{0, 1, 2}, Sys: sys}
	if info, err := os.Stat(r.user.Home); r.login && err == nil && info.IsDir() {
		attr.Dir = r.user.Home
	}
	pid, err := syscall.ForkExec(program, r.args, attr)
	if errors.Is(err, unix.ENOEXEC) {
		pid, err = syscall.ForkExec("/bin/sh", append([]string{"sh", program}, r.args[1:]...), attr)
	}
	if err != nil {
		return 0, fmt.Errorf("unable to execute %s: %w", program, err)
	}
	return pid, nil
}

// relay passes signals on, except those that the program gets from the terminal too.
func relay(signals <-chan os.Signal, pid int) {
	for sig := range signals {
		if typed := sig == unix.SIGINT || sig == unix.SIGQUIT; !typed || !inForeground() {
			_ = unix.Kill(pid, sig.(syscall.Signal)) // it may have ended
		}
	}
}

func inForeground() bool {
	terminal, err := unix.Open("/dev/tty", unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(terminal)
	group, err := unix.IoctlGetUint32(terminal, unix.TIOCGPGRP)
	return err == nil && int(group) == unix.Getpgrp()
}

// exitLike dies of the program's signal, because a shell ends its script only then. For other
// signals the runtime would print its stacks, so it returns a shell's status.
func exitLike(status syscall.WaitStatus) int {
	if !status.Signaled() {
		return status.ExitStatus()
	}
	if sig := status.Signal(); slices.Contains([]syscall.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGTERM, unix.SIGKILL}, sig) {
		signal.Reset(sig)
		_ = unix.Kill(os.Getpid(), sig)
		time.Sleep(time.Second)
	}
	return 128 + int(status.Signal())
}
