package binfmt

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// Command is the subcommand of runnerd-shim that calls Main.
const Command = "emulate"

const userNamespace = "/proc/self/ns/user"

var errSharedNamespace = errors.New("an emulator is registered only in a new user namespace")

// Handler is a sandbox's own registration.
type Handler struct {
	Architecture string `json:"architecture"`
	// Emulator is the path of a statically linked QEMU, which the sandbox's host user can execute.
	Emulator string `json:"emulator"`
}

// Args returns the shim's arguments that precede a program's. The shim must start as root of a new
// user namespace. It sends a descriptor to socket, and the registration ends when that is closed.
func (h Handler) Args(socket int) ([]string, error) {
	outer, err := os.Readlink(userNamespace)
	return []string{Command, strconv.Itoa(socket), outer, h.Architecture, h.Emulator}, err
}

// Main registers a handler, and executes a program. args are the arguments after Command.
func Main(args []string) error {
	runtime.LockOSThread() // the signal at a parent's death belongs to a thread
	if len(args) < 5 {
		return errors.New("usage: emulate SOCKET_FD OUTER_NAMESPACE ARCHITECTURE EMULATOR PROGRAM [ARG]")
	}
	socket, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	const initial = "user:[4026531837]" // the same on every host
	if own, err := os.Readlink(userNamespace); err != nil || own == args[1] || own == initial {
		return errSharedNamespace
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // its mount namespace ends with it
		done <- Handler{args[2], args[3]}.register(socket)
	}()
	if err := <-done; err != nil {
		return fmt.Errorf("register the emulator: %w", err)
	}
	unix.Close(socket)
	return unix.Exec(args[4], args[4:], os.Environ())
}

// register moves the calling thread to a new mount namespace.
func (h Handler) register(socket int) error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return os.NewSyscallError("unshare", err)
	}
	mount, err := mountDetached()
	if err != nil {
		return fmt.Errorf("a user namespace cannot mount binfmt_misc, which needs Linux 6.7 and that module: %w", err)
	}
	defer unix.Close(mount)
	if err := protect(h.Emulator); err != nil {
		return fmt.Errorf("open it as the sandbox's user: %w", err)
	}
	file, err := unix.Openat(mount, "register", unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("open", err)
	}
	defer unix.Close(file)
	rule := fmt.Sprintf(":skerry:M::%s:%s:%s:POF", escaped(header(h.Architecture, typeFixed)), escaped([]byte(headerMask)), h.Emulator)
	if _, err := unix.Write(file, []byte(rule)); err != nil {
		return fmt.Errorf("execute it as the sandbox's user: %w", err)
	}
	return os.NewSyscallError("sendmsg", unix.Sendmsg(socket, []byte{0}, unix.UnixRights(mount), nil, unix.MSG_NOSIGNAL))
}

func mountDetached() (int, error) {
	config, err := unix.Fsopen("binfmt_misc", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return -1, err
	}
	defer unix.Close(config)
	if err := unix.FsconfigCreate(config); err != nil {
		return -1, err
	}
	return unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, 0)
}

// protect mounts the emulator read-only. A sandbox reaches it through /proc/PID/exe, and may be its owner.
func protect(emulator string) error {
	if err := unix.Mount(emulator, emulator, "", unix.MS_BIND, ""); err != nil {
		return err
	}
	return unix.MountSetattr(unix.AT_FDCWD, emulator, 0, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
}

func escaped(data []byte) (text []byte) {
	for _, b := range data {
		text = fmt.Appendf(text, `\x%02x`, b)
	}
	return text
}
