package shim

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// Isolate is "runnerd-shim isolate LAYOUT_FD SOURCES... -- PROGRAM ARGS...", the host command of a
// sandbox with a root user. It takes the place of bubblewrap, which always sets no_new_privs.
// It runs as root of the sandbox's user namespace, and starts itself again as the sandbox's pid 1.
// PROGRAM is a mount of this program, so it calls enter instead of starting it for that subcommand.
func Isolate(args []string, enter func(args []string) error) error {
	runtime.LockOSThread() // the signal at a parent's death belongs to a thread, and follows one
	if err := dieWithParent(); err != nil {
		return err
	}
	fd, err := strconv.Atoi(args[0])
	end := slices.Index(args, "--")
	if err != nil || end < 0 || end == len(args)-1 {
		return errors.New("usage: isolate LAYOUT_FD SOURCES... -- PROGRAM ARGS...")
	}
	layout, err := readLayout(fd)
	if err != nil {
		return err
	}
	if os.Getpid() != 1 {
		return startIsolated(layout.Namespaces)
	}
	if err := furnish(&layout, args[1:end]); err != nil {
		return err
	}
	argv := args[end+1:]
	if len(argv) < 3 || argv[1] != "enter" {
		return unix.Exec(argv[0], argv, layout.Env)
	}
	if err := become(argv, layout.Env); err != nil {
		return err
	}
	return enter(argv[2:])
}

// become gives the process the arguments and variables that an exec would.
func become(argv, env []string) error {
	os.Args = argv
	os.Clearenv()
	for _, pair := range env {
		name, value, _ := strings.Cut(pair, "=")
		if err := os.Setenv(name, value); err != nil {
			return err
		}
	}
	return nil
}

// lifelineEnv tells pid 1 its end of a pipe that only its parent reads.
const lifelineEnv = "SKERRY_LIFELINE"

var errOrphaned = errors.New("its parent has ended")

// dieWithParent also notices a parent that has died already, for which no signal comes. Pid 1 cannot
// ask getppid, so it checks that a pipe still has its reader. The shim reads the standard error.
func dieWithParent() error {
	if err := unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0); err != nil {
		return os.NewSyscallError("prctl", err)
	}
	pipes := []unix.PollFd{{Fd: int32(unix.Stderr)}}
	if fd, err := strconv.ParseInt(os.Getenv(lifelineEnv), 10, 32); err == nil {
		pipes = append(pipes, unix.PollFd{Fd: int32(fd)})
	}
	for {
		broken, err := unix.Poll(pipes, 0)
		if broken > 0 {
			return errOrphaned
		}
		if !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError("poll", err)
		}
	}
}

// readLayout leaves fd open for the second reader.
func readLayout(fd int) (layout wire.Layout, err error) {
	if _, err := unix.Seek(fd, 0, unix.SEEK_SET); err != nil {
		return layout, err
	}
	own, err := unix.Dup(fd)
	if err != nil {
		return layout, err
	}
	err = wire.ReadJSON(own, &layout)
	return layout, err
}

// startIsolated starts pid 1, and stays as long as that does: a second sandbox starts from this
// process's namespaces. It waits as a shell, which needs one thread and little memory.
func startIsolated(namespaces uintptr) error {
	var lifeline [2]int // only pid 1 keeps the write end
	if err := unix.Pipe(lifeline[:]); err != nil {
		return os.NewSyscallError("pipe", err)
	}
	wire.ResizePipe(lifeline[0], wire.SignalPipe)
	unix.CloseOnExec(lifeline[0])
	env := append(os.Environ(), fmt.Sprint(lifelineEnv, "=", lifeline[1]))
	_, err := syscall.ForkExec("/proc/self/exe", os.Args, &syscall.ProcAttr{Env: env, Files: []uintptr{0, 1, 2},
		Sys: &syscall.SysProcAttr{Cloneflags: namespaces, Setsid: true}})
	if err != nil {
		return fmt.Errorf("make namespaces: %w", nameLimits(err))
	}
	fds, err := proc.Numbers("/proc/self/fd")
	if err != nil {
		return err
	}
	for _, fd := range fds {
		if fd > unix.Stderr {
			unix.CloseOnExec(fd)
		}
	}
	if err := unix.Dup3(lifeline[0], unix.Stdin, 0); err != nil {
		return os.NewSyscallError("dup3", err)
	}
	return unix.Exec("/bin/sh", []string{"skerry-sandbox", "-c", "read -r _"}, os.Environ())
}

// furnish runs in the new namespaces. Afterwards, no path or descriptor of a source leads to the host.
func furnish(layout *wire.Layout, sources []string) error {
	unix.Umask(0o022)
	if err := unix.Sethostname([]byte(layout.Hostname)); err != nil {
		return os.NewSyscallError("sethostname", err)
	}
	if layout.Namespaces&unix.CLONE_NEWNET != 0 {
		if err := raiseLoopback(); err != nil {
			return fmt.Errorf("start the loopback interface: %w", err)
		}
	}
	if err := buildRoot(layout.Mounts, sources); err != nil {
		return err
	}
	if err := addFiles(layout); err != nil {
		return err
	}
	for name, value := range layout.Sysctls {
		if err := os.WriteFile("/proc/sys/"+name, []byte(value), 0); err != nil {
			return fmt.Errorf("set the sysctl %s: %w", strings.ReplaceAll(name, "/", "."), errors.Unwrap(err))
		}
	}
	for _, name := range layout.ReadOnly {
		if err := protect(name); err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("make %s read-only: %w", name, err)
		}
	}
	return nil
}

func addFiles(layout *wire.Layout) error {
	for name, target := range layout.Links {
		if err := os.Symlink(target, name); err != nil {
			return err
		}
	}
	for _, f := range layout.Files {
		if err := os.WriteFile(f.Path, f.Data, 0o600); err != nil {
			return err
		}
		if err := unix.Chmod(f.Path, f.Mode); err != nil {
			return os.NewSyscallError("chmod", err)
		}
	}
	return nil
}

func raiseLoopback() error {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP | unix.IFF_LOOPBACK)
	return unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request)
}

// protect makes a part of /proc read-only.
func protect(name string) error {
	if err := unix.Mount(name, name, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return err
	}
	return unix.Mount("", name, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "")
}
