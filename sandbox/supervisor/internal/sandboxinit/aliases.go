package sandboxinit

import (
	"fmt"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/internal/linux/passwd"
	"skerry.internal/internal/linux/sudo"
	"skerry.internal/internal/linux/userns"
)

// maxAliases limits the descriptors that init keeps.
const maxAliases = 64

// aliases are the users of a sandbox with one id, or its sudo.Owner. Each is a nested user namespace in which that id
// has the user's number. A user's commands share one, so that they can inspect each other.
type aliases struct {
	config sudo.Config

	mu     sync.Mutex
	byUser map[[2]uint32]*os.File
}

func newAliases() *aliases {
	return &aliases{config: sudo.ReadConfig(), byUser: map[[2]uint32]*os.File{}}
}

// prepare returns the namespace that a command of user must enter, or nil. The caller must not close it.
func (a *aliases) prepare(user passwd.Account, asOwner bool) (*os.File, error) {
	if !a.config.OneID && !asOwner {
		return nil, nil
	}
	a.config.Link() // an earlier command may have installed sudo
	if user.UID == 0 && user.GID == 0 {
		return nil, nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	key := [2]uint32{user.UID, user.GID}
	if namespace := a.byUser[key]; namespace != nil {
		return namespace, nil
	}
	namespace, err := newAlias(user, asOwner)
	if err != nil {
		return nil, refusal(exitcause.BadUser, fmt.Errorf("cannot make a namespace for user %d: %w; end some processes, or run the command as root", user.UID, err))
	}
	if len(a.byUser) == maxAliases {
		clear(a.byUser) // the garbage collector closes them once no command is starting in them
	}
	a.byUser[key] = namespace
	return namespace, nil
}

// newAlias takes the namespace from a process that ends immediately afterwards.
func newAlias(user passwd.Account, asOwner bool) (*os.File, error) {
	input, release, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer input.Close()
	defer release.Close()
	sys := &syscall.SysProcAttr{}
	if asOwner {
		userns.Exchange(sys, int(user.UID), int(user.GID))
	} else {
		userns.Alias(sys, int(user.UID), int(user.GID))
	}
	pid, err := syscall.ForkExec(os.Args[0], []string{os.Args[0], "hold"}, &syscall.ProcAttr{Files: []uintptr{input.Fd(), input.Fd(), input.Fd()}, Sys: sys})
	if err != nil {
		return nil, err
	}
	defer func() { _ = unix.Kill(pid, unix.SIGKILL) }()
	return os.Open(fmt.Sprintf("/proc/%d/ns/user", pid))
}
