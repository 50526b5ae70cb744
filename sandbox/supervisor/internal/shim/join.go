package shim

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

var errNoNsenter = errors.New("join: a runner that is not root needs nsenter; ask the operator to install util-linux")

// checkJoined fails unless pid is in the network namespace of the execution in dir.
func checkJoined(pid int, dir string) error {
	ns, err := execdir.OpenNamespace(dir, "net")
	if err != nil {
		return err
	}
	defer ns.Close()
	var want, got unix.Stat_t
	if err := errors.Join(unix.Fstat(int(ns.Fd()), &want), unix.Stat(fmt.Sprintf("/proc/%d/ns/net", pid), &got)); err != nil {
		return fmt.Errorf("join: %w", err)
	}
	if got.Dev != want.Dev || got.Ino != want.Ino {
		return errors.New("join: the sandbox is in the wrong network namespace")
	}
	return nil
}

// joinNetwork returns the host command, arranged to start in the network namespace
// of spec.Join. The calling thread must be locked and start that command.
func joinNetwork(table *fdTable, spec *wire.Spec) ([]string, error) {
	if spec.Join == "" || table.values["{path:netns}"] != "" { // see launchThroughFamily
		return spec.Argv, nil
	}
	ns, err := execdir.OpenNamespace(spec.Join, "net")
	if err != nil {
		return nil, err
	}
	if checkJoined(os.Getpid(), spec.Join) == nil { // the host has no network namespaces
		ns.Close()
		return joinRootOnly(table, spec)
	}
	if os.Geteuid() == 0 {
		defer ns.Close()
		return spec.Argv, os.NewSyscallError("join: setns", unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET))
	}
	// An ordinary user must first enter the user namespace that owns it, which a
	// process with several threads cannot do.
	table.add("netns", ns)
	if spec.Nsenter == "" {
		return nil, errNoNsenter
	}
	if spec.Root != nil {
		enter, err := enterRoot(table, spec, "--net="+table.values["{path:netns}"])
		return append(enter, spec.Argv...), err
	}
	owner, err := unix.IoctlRetInt(int(ns.Fd()), unix.NS_GET_USERNS)
	if err != nil {
		return nil, fmt.Errorf("join: open user namespace: %w", err)
	}
	table.add("userns", os.NewFile(uintptr(owner), "userns"))
	if err := allowSibling(spec.Join, uintptr(owner)); err != nil {
		return nil, err
	}
	paths := table.resolve([]string{"{path:userns}", "{path:netns}"})
	return slices.Concat([]string{spec.Nsenter, "--preserve-credentials", "--user=" + paths[0], "--net=" + paths[1], "--"}, spec.Argv), nil
}

// joinRootOnly is joinNetwork for an instance in the shim's own network namespace.
func joinRootOnly(table *fdTable, spec *wire.Spec) ([]string, error) {
	if os.Geteuid() == 0 || spec.Root == nil {
		return spec.Argv, nil
	}
	if spec.Nsenter == "" {
		return nil, errNoNsenter
	}
	enter, err := enterRoot(table, spec)
	return append(enter, spec.Argv...), err
}

// allowSibling makes space for another sandbox below the user namespace outer.
// bubblewrap's --disable-userns limits outer to one child, in which the command
// runs. That child gets a limit of zero first, so the command gains nothing.
func allowSibling(dir string, outer uintptr) error {
	inner, err := execdir.OpenNamespace(dir, "user")
	if err != nil {
		return err
	}
	defer inner.Close()
	err = limitUserNamespaces(inner.Fd(), "0")
	if errors.Is(err, unix.EROFS) { // bubblewrap could not set a limit either
		return nil
	}
	if err != nil {
		return err
	}
	return limitUserNamespaces(outer, "65536")
}

func limitUserNamespaces(userns uintptr, limit string) error {
	c := &mountChange{namespaces: []uintptr{userns}, sysctl: []byte("/proc/sys/user/max_user_namespaces\x00"), value: []byte(limit)}
	if err := c.run(time.Now().Add(wire.SetupLimit)); err != nil {
		return fmt.Errorf("join: limit user namespaces: %w", err)
	}
	return nil
}
