package supervisor

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
)

// OpenFamily returns the user namespace that the running sandbox in dir got as Spec.UserNamespace,
// if key was its Spec.Family. It returns nil for any other directory, and for a sandbox that started without the namespace.
func OpenFamily(dir, key string) (*os.File, error) {
	id, found, err := execdir.ReadIdentity(dir)
	if err != nil || !found || id.Family.Key != key {
		return nil, err
	}
	namespace, err := execdir.OpenNamespace(dir, "user")
	if errors.Is(err, execdir.ErrJoinEnded) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	family, err := ancestor(namespace, id.Family.Inode)
	if family == nil {
		return nil, err
	}
	// An instance that has started again since the first read has another identity in the same directory.
	if now, _, err := execdir.ReadIdentity(dir); err != nil || now != id {
		return nil, errors.Join(err, family.Close())
	}
	return family, nil
}

// ancestor returns the user namespace with the given inode, if that is namespace or above it. It takes over namespace.
func ancestor(namespace *os.File, inode uint64) (*os.File, error) {
	for {
		var st unix.Stat_t
		if err := unix.Fstat(int(namespace.Fd()), &st); err != nil {
			return nil, errors.Join(err, namespace.Close())
		}
		if st.Ino == inode {
			return namespace, nil
		}
		parent, err := unix.IoctlRetInt(int(namespace.Fd()), unix.NS_GET_PARENT)
		_ = namespace.Close()
		if errors.Is(err, unix.EPERM) { // that was the caller's own namespace
			return nil, nil
		}
		if err != nil {
			return nil, fmt.Errorf("open parent user namespace: %w", err)
		}
		namespace = os.NewFile(uintptr(parent), "user namespace")
	}
}
