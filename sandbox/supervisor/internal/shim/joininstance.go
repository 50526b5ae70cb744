package shim

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// sharesRoot reports whether the instance in Spec.Join has mounted the sandbox's root.
func sharesRoot(spec *wire.Spec) bool { return spec.Join != "" && !spec.Serve }

// joinsThroughFamily reports whether an ordinary user's sandbox needs the network namespace of one
// instance, and the user namespace of another. That is so for a joined instance and its second sandboxes.
func joinsThroughFamily(spec *wire.Spec) bool {
	if spec.Join == "" || os.Geteuid() == 0 {
		return false
	}
	if spec.Serve {
		return true
	}
	instance, err := execdir.ReadSpec(spec.Join)
	return err == nil && instance.Serve && instance.Join != ""
}

// launchThroughFamily enters the network from the user namespace above its owner, from where the
// host command can still enter or make another.
func launchThroughFamily(t *fdTable, spec *wire.Spec) (rootLaunch, error) {
	if spec.Nsenter == "" {
		return rootLaunch{}, errNoNsenter
	}
	network, err := execdir.OpenNamespace(spec.Join, "net")
	if err != nil {
		return rootLaunch{}, err
	}
	t.add("netns", network)
	family, err := familyOf(network)
	if err != nil {
		return rootLaunch{}, fmt.Errorf("join: %w", err)
	}
	t.add("family", family)
	var l rootLaunch
	switch {
	case spec.Root == nil:
	case spec.Serve:
		l, err = mountBelow(t, spec, family)
	default:
		l.prefix, err = enterRoot(t, spec)
	}
	enter := []string{spec.Nsenter, "--preserve-credentials", "--user=" + t.values["{path:family}"], "--net=" + t.values["{path:netns}"], "--"}
	l.prefix = append(enter, l.prefix...)
	return l, err
}

// familyOf asks the kernel, because an earlier daemon may have made the namespace.
func familyOf(network *os.File) (*os.File, error) {
	own, err := os.Stat("/proc/self/ns/user")
	if err != nil {
		return nil, err
	}
	owner, err := unix.IoctlRetInt(int(network.Fd()), unix.NS_GET_USERNS)
	if err != nil {
		return nil, fmt.Errorf("open user namespace: %w", err)
	}
	defer unix.Close(owner)
	parent, err := unix.IoctlRetInt(owner, unix.NS_GET_PARENT)
	if err != nil {
		return nil, fmt.Errorf("open parent user namespace: %w", err)
	}
	family := os.NewFile(uintptr(parent), "family")
	if info, err := family.Stat(); err != nil || os.SameFile(info, own) {
		family.Close()
		return nil, errors.New("the runner started that instance without a user namespace for its agent; use a group instead, or another runner")
	}
	return family, nil
}
