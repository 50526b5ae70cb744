package shim

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/internal/linux/userns"
	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// A writable root is mounted in a namespace that only the host command is in, so it goes
// with the sandbox and adds nothing to the host's mount table.

// rootLaunch adapts a launch to Spec.Root. The zero value changes nothing.
type rootLaunch struct {
	// prefix precedes the host command.
	prefix []string
	// ids, if set, are those of the host command's new user namespace.
	ids *userns.IDs
	// gate lets the host command continue when its maps are written.
	gate *os.File
}

// prepareRoot runs on the thread that starts the host command, before any path is opened.
func prepareRoot(t *fdTable, spec *wire.Spec) (rootLaunch, error) {
	if joinsThroughFamily(spec) {
		return launchThroughFamily(t, spec)
	}
	if spec.UserNamespace != "" {
		// The path is the daemon's descriptor. If the daemon has just died, the command starts without it.
		if parent, err := t.openFamily(spec); err == nil {
			return launchBelow(t, spec, parent)
		}
	}
	switch {
	case spec.Root == nil:
		return rootLaunch{}, nil
	case os.Geteuid() == 0:
		return rootLaunch{ids: &spec.Root.IDs}, mountAsRoot(spec)
	case sharesRoot(spec):
		return rootLaunch{}, nil // see joinNetwork
	}
	l := rootLaunch{ids: &spec.Root.IDs}
	if l.ids.NewUIDMap != "" {
		theirs, ours, err := os.Pipe()
		if err != nil {
			return l, err
		}
		l.gate, l.prefix = ours, userns.Gate(nil, len(t.files))
		t.add("", theirs)
	}
	return l.withMount(t, spec)
}

// rootOrder is the input of Mount.
type rootOrder struct {
	layer.Root

	// ImageServer is the descriptor for ondemand.Mount, or 0.
	ImageServer int `json:"imageServer,omitempty"`
}

// withMount adds the program that mounts an ordinary user's root.
func (l rootLaunch) withMount(t *fdTable, spec *wire.Spec) (rootLaunch, error) {
	self, err := os.Executable()
	if err != nil {
		return l, err
	}
	root, err := wire.JSONFile("root", rootOrder{spec.Root.Layer, t.passImageServer()})
	if err != nil {
		return l, err
	}
	l.prefix = append(l.prefix, self, "mount", strconv.Itoa(len(t.files)))
	t.add("", root)
	return l, nil
}

func mountAsRoot(spec *wire.Spec) error {
	if err := setGroups(spec); err != nil {
		return err
	}
	if sharesRoot(spec) {
		return copyMounts(spec.Join)
	}
	if _, err := enterStage(""); err != nil {
		return err
	}
	return notMounted(spec.Root.Layer.Mount())
}

// setGroups gives the thread the groups that the host command keeps, since that cannot name unmapped ones.
func setGroups(spec *wire.Spec) error {
	groups := make([]int, len(spec.Credential.Groups))
	for i, g := range spec.Credential.Groups {
		groups[i] = int(g)
	}
	return os.NewSyscallError("setgroups", unix.Setgroups(groups))
}

// notMounted returns nil for nil.
func notMounted(err error) error {
	if err != nil {
		return fmt.Errorf("%w: %w", wire.ErrRootNotMounted, err)
	}
	return nil
}

// copyMounts gives the thread a copy of the mounts around the instance in dir, without its stage.
func copyMounts(dir string) error {
	instance, err := execdir.ReadSpec(dir)
	if err != nil {
		return execdir.ErrJoinEnded
	}
	ns, err := execdir.OpenHostNamespace(dir, "mnt")
	if err != nil {
		return err
	}
	defer ns.Close()
	cwd, err := os.Open(".")
	if err != nil {
		return err
	}
	defer cwd.Close()
	if err := errors.Join(unix.Unshare(unix.CLONE_FS), unix.Setns(int(ns.Fd()), unix.CLONE_NEWNS), unix.Fchdir(int(cwd.Fd()))); err != nil {
		return fmt.Errorf("join the instance's mounts: %w", err)
	}
	if _, err := enterStage(""); err != nil || instance.StageDir == "" {
		return err
	}
	return unix.Unmount(instance.StageDir, unix.MNT_DETACH)
}

// enterRoot returns what an ordinary user needs to start the host command beside an instance's.
func enterRoot(t *fdTable, spec *wire.Spec, options ...string) ([]string, error) {
	argv := append([]string{spec.Nsenter, "--preserve-credentials"}, options...)
	for _, ns := range [][2]string{{"user", "--user="}, {"mnt", "--mount="}} {
		f, err := execdir.OpenHostNamespace(spec.Join, ns[0])
		if err != nil {
			return nil, err
		}
		t.add(ns[0]+"ns", f)
		argv = append(argv, ns[1]+t.values["{path:"+ns[0]+"ns}"])
	}
	return append(argv, "--"), nil
}

func (l rootLaunch) apply(attr *syscall.SysProcAttr) {
	if l.ids == nil {
		return
	}
	l.ids.Apply(attr)
	if os.Geteuid() == 0 {
		attr.Credential.NoSetGroups = true
	}
}

// Mount is "runnerd-shim mount ROOT_FD PROGRAM ARGS...", by which an ordinary user mounts a
// writable root as root of a user namespace.
func Mount(args []string) error {
	runtime.LockOSThread()
	fd, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	var root rootOrder
	if err := wire.ReadJSON(fd, &root); err != nil {
		return err
	}
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return os.NewSyscallError("unshare", nameLimits(err))
	}
	if root.ImageServer != 0 {
		socket := os.NewFile(uintptr(root.ImageServer), "file server")
		if err := ondemand.Mount(socket, ondemand.Device, root.OnDemand.Dir); err != nil {
			return notMounted(err)
		}
	}
	if err := root.Mount(); err != nil {
		return notMounted(err)
	}
	return unix.Exec(args[1], args[1:], os.Environ())
}
