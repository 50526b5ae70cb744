package shim

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/binfmt"
	"skerry.internal/internal/linux/userns"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// prepareEmulated is prepareRoot for a sandbox that may have a Spec.Emulator.
func prepareEmulated(t *fdTable, spec *wire.Spec) (rootLaunch, error) {
	inInstancesNamespace := spec.Root != nil && sharesRoot(spec) && os.Geteuid() != 0
	if spec.Emulator == nil || inInstancesNamespace {
		return prepareRoot(t, spec)
	}
	prepare := prepareRoot
	if spec.Root == nil {
		prepare = aboveBubblewrap
	}
	l, err := prepare(t, spec)
	if err != nil {
		return l, err
	}
	return l.withEmulator(t, spec.Emulator)
}

// aboveBubblewrap starts bubblewrap as root of a new user namespace. The one that bubblewrap
// makes has no user 0, without which binfmt_misc cannot be written.
func aboveBubblewrap(t *fdTable, spec *wire.Spec) (rootLaunch, error) {
	ids := userns.Single()
	if c := spec.Credential; c != nil {
		ids.UIDs[0].Host, ids.GIDs[0].Host = int(c.UID), int(c.GID)
		return rootLaunch{ids: &ids}, setGroups(spec)
	}
	if spec.Join != "" {
		return rootLaunch{}, errors.New("join: this runner cannot emulate a command in another's network; use an instance")
	}
	if family, err := t.openFamily(spec); err == nil {
		defer family.Close()
		own, err := namespaceBelow(family, ids)
		if err != nil {
			return rootLaunch{}, fmt.Errorf("make a user namespace: %w", nameLimits(err))
		}
		return launchIn(t, spec, own), nil
	}
	return rootLaunch{ids: &ids}, nil
}

// withEmulator adds the program that registers a handler.
func (l rootLaunch) withEmulator(t *fdTable, h *binfmt.Handler) (_ rootLaunch, err error) {
	self := "/proc/self/exe" // a root daemon's sandbox may not reach it by its path
	if len(l.prefix) > 0 {
		if self, err = os.Executable(); err != nil {
			return l, err
		}
	}
	args, err := h.Args(len(t.files))
	if err != nil {
		return l, err
	}
	ours, theirs, err := controlPair()
	if err != nil {
		return l, err
	}
	t.add("", os.NewFile(uintptr(theirs), "emulator"))
	go keepRegistration(ours)
	l.prefix = slices.Concat(l.prefix, []string{self}, args)
	return l, nil
}

// keepRegistration receives its descriptor, which stays open until the shim exits.
func keepRegistration(socket int) {
	defer unix.Close(socket)
	_, _, _, _ = wire.Receive(socket, make([]byte, 1), 0) // the host command reports a failure
}
