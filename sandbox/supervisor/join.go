package supervisor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// ErrJoinEnded means that the execution whose loopback is wanted does not run.
var ErrJoinEnded = errors.New("the execution to join has ended")

// JoinedFlag is init's first argument if bubblewrap relies on Spec.Join for its
// network namespace. A shim that would ignore Join rejects it.
const JoinedFlag = "--joined"

// AwaitSandbox waits until the execution in dir, whose shim has been started, can
// be joined.
func AwaitSandbox(ctx context.Context, dir string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, setupLimit, ErrJoinEnded)
	defer cancel()
	for {
		if _, ended, _ := ReadExit(dir); ended {
			return ErrJoinEnded
		}
		if _, found, err := readIdentity(dir); found || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// NetworkPath returns the path of the network namespace of the execution in dir.
// It contains a PID, so the shim checks which namespace the sandbox really got.
func NetworkPath(dir string) (string, error) {
	ns, err := openNamespace(dir, "net")
	if err != nil {
		return "", err
	}
	return ns.Name(), ns.Close()
}

func openNamespace(dir, kind string) (*os.File, error) {
	id, found, err := readIdentity(dir)
	boot, bootErr := bootID()
	if err := errors.Join(err, bootErr); err != nil {
		return nil, err
	}
	if !found || id.BootID != boot {
		return nil, ErrJoinEnded
	}
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/%s", id.Init.PID, kind))
	// Checking the start time afterwards rules out a reused PID.
	if now, _, _ := identify(id.Init.PID); now != id.Init || errors.Is(err, os.ErrNotExist) {
		_ = ns.Close()
		return nil, ErrJoinEnded
	}
	return ns, err
}

// checkJoined fails unless pid is in the network namespace of the execution in dir.
func checkJoined(pid int, dir string) error {
	ns, err := openNamespace(dir, "net")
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
func joinNetwork(table *fdTable, spec *Spec) ([]string, error) {
	if spec.Join == "" {
		return spec.Argv, nil
	}
	ns, err := openNamespace(spec.Join, "net")
	if err != nil {
		return nil, err
	}
	if os.Geteuid() == 0 {
		defer ns.Close()
		return spec.Argv, os.NewSyscallError("join: setns", unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET))
	}
	// An ordinary user must first enter the user namespace that owns it, which a
	// process with several threads cannot do.
	table.add("netns", ns)
	if spec.Nsenter == "" {
		return nil, errors.New("join: a runner that is not root needs nsenter; ask the operator to install util-linux")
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

// allowSibling makes space for another sandbox below the user namespace outer.
// bubblewrap's --disable-userns limits outer to one child, in which the command
// runs. That child gets a limit of zero first, so the command gains nothing.
func allowSibling(dir string, outer uintptr) error {
	inner, err := openNamespace(dir, "user")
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
	if err := c.run(time.Now().Add(setupLimit)); err != nil {
		return fmt.Errorf("join: limit user namespaces: %w", err)
	}
	return nil
}
