package workspace

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"sync"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
)

// writer changes the files of a workspace. The kernel keeps every path beneath the tree.
type writer struct {
	dir   directory
	meter *meter
	store *cas.Store
	floor Floor
	// busy reports whether a command may be writing too.
	busy func() bool
	// spare reports whether an upload of so many bytes leaves enough space to others.
	spare func(staged int64) bool

	mu       sync.Mutex
	complete map[uint64]bool // see markComplete
}

// target cleans the path of a change and checks it against the floor.
func (w *writer) target(asked string) (string, error) {
	p, err := targetPath(w.dir.Tree(), asked)
	if err != nil {
		return "", err
	}
	return p, w.floor.CheckWrite("path", p)
}

// parentOf opens the directory of p, which it may create. The path is walked by
// os.Root, so that no symlink leads outside.
func (w *writer) parentOf(p string, create bool) (*os.File, error) {
	return w.openParent(p, create, false)
}

// openParent is parentOf, which skips the floor if sensitive is set.
func (w *writer) openParent(p string, create, sensitive bool) (*os.File, error) {
	root, err := os.OpenRoot(w.dir.Tree())
	if err != nil {
		return nil, fmt.Errorf("open workspace: %w", err)
	}
	defer func() { _ = root.Close() }()
	parent, err := w.openDir(root, path.Dir(p), create)
	if err != nil || sensitive {
		return parent, err
	}
	if err := w.checkResolved(root, parent, path.Base(p)); err != nil {
		_ = parent.Close()
		return nil, err
	}
	return parent, nil
}

// openDir opens dir beneath root, and may create what is missing. It asks the
// kernel for a directory: opening a FIFO in its place would wait for ever.
func (w *writer) openDir(root *os.Root, dir string, create bool) (*os.File, error) {
	const flags = os.O_RDONLY | unix.O_DIRECTORY | unix.O_NONBLOCK
	parent, err := root.OpenFile(dir, flags, 0)
	if err == nil || !errors.Is(err, fs.ErrNotExist) || dir == "." || !create {
		return parent, pathError(err)
	}
	above, err := w.openDir(root, path.Dir(dir), true)
	if err != nil {
		return nil, err
	}
	defer func() { _ = above.Close() }()
	at, name := int(above.Fd()), path.Base(dir)
	err = unix.Mkdirat(at, name, 0o755)
	if errors.Is(err, fs.ErrExist) { // a dangling symlink, or a race
		parent, err = root.OpenFile(dir, flags, 0)
		return parent, pathError(err)
	}
	if err != nil {
		return nil, pathError(err)
	}
	if w.dir.uid >= 0 {
		uid, gid := w.dir.owner()
		if err := unix.Fchownat(at, name, uid, gid, unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return nil, pathError(err)
		}
	}
	fd, err := unix.Openat(at, name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, pathError(err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// checkResolved holds the floor against where the parent really is: a symlink
// to .git/hooks is no way around. The kernel names the opened directories, so
// that no race helps.
func (w *writer) checkResolved(root *os.Root, parent *os.File, name string) error {
	top, err := root.Open(".")
	if err != nil {
		return fmt.Errorf("open workspace: %w", err)
	}
	defer func() { _ = top.Close() }()
	base, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", top.Fd()))
	if err != nil {
		return fmt.Errorf("open workspace: %w", err)
	}
	dir, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", parent.Fd()))
	if err != nil {
		return fmt.Errorf("open workspace: %w", err)
	}
	below, ok := strings.CutPrefix(dir+"/", base+"/")
	if !ok { // moved away meanwhile
		return problem.New(connect.CodeAborted, problem.WorkspaceBusy, "try again", "the directory changed meanwhile").Retry()
	}
	return w.floor.CheckWrite("path", below+name)
}
