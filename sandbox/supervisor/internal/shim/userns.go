package shim

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/userns"
	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// openFamily opens Spec.UserNamespace, and notes that the sandbox starts below it.
func (t *fdTable) openFamily(spec *wire.Spec) (*os.File, error) {
	namespace, err := os.Open(spec.UserNamespace)
	if err != nil {
		return nil, err
	}
	var st unix.Stat_t
	if unix.Fstat(int(namespace.Fd()), &st) == nil {
		t.family = execdir.Family{Key: spec.Family, Inode: st.Ino}
	}
	return namespace, nil
}

// launchBelow starts the host command in the user namespace parent, which it takes over. A
// writable root gets a namespace with its own ids below that.
func launchBelow(t *fdTable, spec *wire.Spec, parent *os.File) (rootLaunch, error) {
	if spec.Root == nil {
		return launchIn(t, spec, parent), nil
	}
	defer parent.Close()
	return mountBelow(t, spec, parent)
}

func launchIn(t *fdTable, spec *wire.Spec, namespace *os.File) rootLaunch {
	t.add("userns", namespace)
	return rootLaunch{prefix: []string{spec.Nsenter, "--preserve-credentials", "--user=" + t.values["{path:userns}"], "--"}}
}

func mountBelow(t *fdTable, spec *wire.Spec, parent *os.File) (rootLaunch, error) {
	own, err := namespaceBelow(parent, spec.Root.IDs)
	if err != nil {
		return rootLaunch{}, fmt.Errorf("make a user namespace: %w", nameLimits(err))
	}
	return launchIn(t, spec, own).withMount(t, spec)
}

// namespaceBelow makes a user namespace with ids of its parent, which the caller's user owns. nil is the caller's own.
func namespaceBelow(parent *os.File, ids userns.IDs) (*os.File, error) {
	deadline := time.Now().Add(wire.SetupLimit)
	var inParent []uintptr
	if parent != nil {
		inParent = append(inParent, parent.Fd())
	}
	release, done, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer release.Close()
	defer done.Close()
	holder := &mountChange{namespaces: inParent, unshare: unix.CLONE_NEWUSER, hold: [2]uintptr{release.Fd(), done.Fd()}}
	if err := holder.run(deadline); err != nil {
		return nil, err
	}
	write := func(file string, ranges []userns.Range) error {
		path := fmt.Appendf(nil, "/proc/%d/%s\x00", holder.pid, file)
		return (&mountChange{namespaces: inParent, sysctl: path, value: []byte(userns.MapText(ranges))}).run(deadline)
	}
	if err := errors.Join(write("uid_map", ids.UIDs), write("gid_map", ids.GIDs)); err != nil {
		return nil, err
	}
	return os.Open(fmt.Sprintf("/proc/%d/ns/user", holder.pid))
}

// openMapped returns detached mounts by their files' names, also after an error. It runs before
// the shim mounts anything, because that may be below a source.
func openMapped(spec *wire.Spec) (map[string]*os.File, error) {
	mounts := map[string]*os.File{}
	if spec.Root == nil || spec.Root.MountIDs == nil {
		return mounts, nil
	}
	namespace, err := namespaceBelow(nil, *spec.Root.MountIDs)
	if err != nil {
		return mounts, fmt.Errorf("map the owners of mounts: %w", nameLimits(err))
	}
	defer namespace.Close()
	for _, f := range spec.Files {
		if !f.Mapped {
			continue
		}
		source, err := openPath(f.Name, f.Path)
		if err != nil {
			return mounts, err
		}
		defer source.Close()
		if name, _ := os.Readlink(fmt.Sprint(ownDescriptor, source.Fd())); name != f.Path {
			return mounts, fmt.Errorf("%s was replaced during the start", f.Path)
		}
		if mounts[f.Name], err = userns.MappedMount(source, namespace); err != nil {
			return mounts, err
		}
	}
	return mounts, nil
}

var errNamespaceLimit = errors.New("the host has reached user.max_net_namespaces or another user.max_*_namespaces limit")

// nameLimits explains the ENOSPC of clone and unshare, which reads like a full disk.
func nameLimits(err error) error {
	if errors.Is(err, unix.ENOSPC) {
		return errNamespaceLimit
	}
	return err
}
