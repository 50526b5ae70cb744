package hostbind

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// Private has the absolute paths of Skerry's data and credentials. Those that are missing have no effect.
type Private []string

// ErrPrivate refuses a source that is one of them, or is inside one.
var ErrPrivate = errors.New("it has Skerry's own data or credentials")

// Absolute returns the paths that are not empty.
func Absolute(paths ...string) (all Private) {
	for _, name := range paths {
		if absolute, err := filepath.Abs(name); err == nil && name != "" {
			all = append(all, absolute)
		}
	}
	return all
}

// withTargets adds where the paths lead now, because a container can remove a link on the way.
func (p Private) withTargets() Private {
	for _, name := range p {
		if target, err := filepath.EvalSymlinks(name); err == nil && target != name {
			p = append(p, target)
		}
	}
	return p
}

const registeredSuffix = ".private"

// Register hides paths from the binds of the calling user's listeners on this host, for as long as they exist.
func Register(log *slog.Logger, paths ...string) {
	if err := register(paths); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		log.Warn("skerry docker will not know to hide this process's files from bind mounts; name them in the runners' binds.hide", "err", err)
	}
}

func register(paths []string) error {
	dir, err := OwnDir()
	if err != nil {
		return err
	}
	if _, err := registered(dir, os.Getuid()); err != nil {
		return err
	}
	for _, name := range Absolute(paths...).withTargets() {
		err := os.Symlink(name, fmt.Sprintf("%s/%.16x%s", dir, sha256.Sum256([]byte(name)), registeredSuffix))
		if err != nil && !errors.Is(err, os.ErrExist) {
			return err
		}
	}
	return nil
}

// registered reads one of a user's Dirs. It also forgets the paths that are gone, if they are the caller's on this host.
func registered(dir string, uid int) (paths Private, _ error) {
	info, err := os.Lstat(dir)
	if errors.Is(err, os.ErrPermission) {
		if _, closed, own := hiddenChain(dir); closed { // without an error, it is another user's, as HOME can be after setpriv
			return nil, own
		}
	}
	if err != nil {
		return nil, unlessMissing(err)
	}
	if owner, _ := ownerOf(info); owner != uid || !info.IsDir() { // Register cannot have used it
		return nil, nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, unlessMissing(err)
	}
	for _, entry := range entries {
		if entry.Type() != os.ModeSymlink || !strings.HasSuffix(entry.Name(), registeredSuffix) {
			continue
		}
		link := filepath.Join(dir, entry.Name())
		if _, err := os.Stat(link); errors.Is(err, os.ErrNotExist) && dir == LocalDir(os.Getuid()) {
			_ = os.Remove(link)
			continue
		}
		target, err := os.Readlink(link)
		if err == nil {
			paths = append(paths, target)
		} else if unlessMissing(err) != nil {
			return nil, err
		}
	}
	return paths, nil
}

func unlessMissing(err error) error {
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	return err
}

// PrivateOf returns a user's default and registered paths, which include Dirs.
func PrivateOf(uid int, home string) (Private, error) {
	dirs := Dirs(uid, home)
	if uid != os.Getuid() { // root may be unable to read the home, and the user's grant has these paths
		dirs = dirs[:1]
	}
	var paths Private
	for _, dir := range dirs {
		more, err := registered(dir, uid)
		if _, closed := errors.AsType[*ClosedError](err); closed {
			return nil, fmt.Errorf("%w; open that directory with chmod u+rwx", err)
		}
		if err != nil {
			return nil, fmt.Errorf("find Skerry's own files: %w", err)
		}
		paths = append(paths, more...)
	}
	paths = append(paths, "/etc/skerry", "/var/lib/skerry")
	if filepath.IsAbs(home) {
		paths = append(paths, filepath.Join(home, ".config", "skerry"), filepath.Join(home, ".local", "share", "skerry"))
	}
	return append(paths, Dirs(uid, home)...), nil
}

// Below returns the outermost paths that are in source, relative to it and sorted. It compares
// inodes, because links and the host's mounts can give a directory several paths. It fails if source
// is no longer info, or if it cannot tell where one of the paths leads.
func (p Private) Below(source string, info os.FileInfo) (names []string, _ error) {
	above, err := chainOf(source)
	if err != nil {
		return nil, err
	}
	if len(above) == 0 || !os.SameFile(above[0].info, info) {
		return nil, &os.PathError{Op: "check", Path: source, Err: syscall.ESTALE}
	}
	for _, name := range p {
		hidden, closed, err := hiddenChain(name)
		switch {
		case err != nil:
			return nil, err
		case len(hidden) == 0:
		case closed && hidden[0].same(above[0]):
			return nil, &ClosedError{filepath.Base(source)}
		case above.has(hidden[0]):
			return nil, ErrPrivate
		case hidden.has(above[0]):
			top := hidden[slices.IndexFunc(hidden, above[0].same)]
			names = append(names, strings.TrimPrefix(hidden[0].path[len(top.path):], "/"))
		}
	}
	slices.Sort(names)
	all := slices.Clone(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		return slices.ContainsFunc(all, func(dir string) bool { return strings.HasPrefix(name, dir+"/") })
	}), nil
}

// Within reports whether name exists, and is one of dirs or is inside one.
func Within(name string, dirs ...string) (bool, error) {
	above, err := chainOf(name)
	if err != nil || len(above) == 0 {
		return false, err
	}
	for _, dir := range dirs {
		outer, err := chainOf(dir)
		if errors.Is(err, os.ErrPermission) { // the path to name leads through no closed directory
			continue
		}
		if err != nil {
			return false, err
		}
		if len(outer) > 0 && above.has(outer[0]) {
			return true, nil
		}
	}
	return false, nil
}
