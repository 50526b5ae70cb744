package hostbind

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// maxLinks is the kernel's limit.
const maxLinks = 40

// ClosedError refuses a bind because a directory of the user keeps Skerry from finding what it must
// hide. A container may have closed it, and the next one could open it again.
type ClosedError struct {
	// Name is the last element of its path.
	Name string
}

func (e *ClosedError) Error() string {
	return fmt.Sprintf("the directory %q is above Skerry's own data or credentials, and cannot be searched", e.Name)
}

type place struct {
	path string
	info os.FileInfo
}

func (p place) same(other place) bool { return os.SameFile(p.info, other.info) }

// chain is a file and its parents, the file first. Its paths have no links.
type chain []place

func (c chain) has(p place) bool { return slices.ContainsFunc(c, p.same) }

// chainOf follows an absolute path. It returns nothing for a file that is known to be missing.
// With an error, it returns the chain of the last directory that it reached.
func chainOf(name string) (chain, error) {
	top := filepath.VolumeName(name) + string(filepath.Separator)
	info, err := os.Lstat(top)
	if err != nil {
		return nil, err
	}
	c, links := chain{{top, info}}, 0
	for rest := filepath.ToSlash(name[len(filepath.VolumeName(name)):]); rest != ""; {
		var element string
		element, rest, _ = strings.Cut(rest, "/")
		if element == ".." && len(c) > 1 {
			c = c[1:]
			continue
		}
		next := filepath.Join(c[0].path, element)
		if next == c[0].path {
			continue
		}
		info, err := os.Lstat(next)
		switch {
		case errors.Is(err, os.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
			return nil, nil
		case err != nil:
			return c, err
		case info.Mode()&os.ModeSymlink == 0:
			c = slices.Insert(c, 0, place{next, info})
			continue
		}
		target, err := os.Readlink(next)
		if err != nil {
			return c, err
		}
		links++
		if links > maxLinks {
			return c, &os.PathError{Op: "resolve", Path: name, Err: syscall.ELOOP}
		}
		if filepath.IsAbs(target) {
			c = c[len(c)-1:]
		}
		rest = filepath.ToSlash(target[len(filepath.VolumeName(target)):]) + "/" + rest
	}
	return c, nil
}

// hiddenChain returns the chain of what must be hidden for a private path. If another user's
// directory is closed on the way, that is all of this directory.
func hiddenChain(name string) (c chain, closed bool, _ error) {
	c, err := chainOf(name)
	if !errors.Is(err, os.ErrPermission) || len(c) == 0 {
		return c, false, err
	}
	if owner, _ := ownerOf(c[0].info); owner == os.Getuid() && owner != 0 { // only a file server denies root
		return nil, true, &ClosedError{filepath.Base(c[0].path)}
	}
	return c, true, nil
}
