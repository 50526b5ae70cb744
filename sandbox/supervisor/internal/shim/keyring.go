package shim

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	keyringName = "skerry-sandboxes"
	// keyringMode gives all rights to a process that has the keyring, and lets its user view and find it.
	keyringMode = 0x3f090000
)

// leaveSessionKeyring takes the keys of the daemon's login from the calling thread and its children.
// All sandboxes of a user share the new keyring, which their seccomp filter keeps them from using.
// One for each would exhaust kernel.keys.maxkeys, which is 200, for all of the user's programs.
func leaveSessionKeyring() error {
	switch err := joinKeyring(); {
	case err == nil, errors.Is(err, unix.ENOSYS), errors.Is(err, unix.EPERM), errors.Is(err, unix.EACCES):
		return nil // the kernel has no keys, or a container denies them
	case errors.Is(err, unix.EDQUOT):
		return errors.New("create a session keyring: the runner's user has reached kernel.keys.maxkeys or kernel.keys.maxbytes; remove a key, or raise the limit")
	default:
		return fmt.Errorf("create a session keyring: %w", err)
	}
}

func joinKeyring() error {
	id, err := unix.KeyctlJoinSessionKeyring(keyringName)
	if err != nil {
		return err
	}
	if id == 0 { // the thread had it already
		id = unix.KEY_SPEC_SESSION_KEYRING
	}
	description, _ := unix.KeyctlString(unix.KEYCTL_DESCRIBE, id)
	if strings.HasPrefix(description, fmt.Sprintf("keyring;%d;", os.Getuid())) {
		return unix.KeyctlSetperm(id, keyringMode)
	}
	_, err = unix.KeyctlInt(unix.KEYCTL_JOIN_SESSION_KEYRING, 0, 0, 0, 0) // another user has taken the name
	return err
}
