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

const registeredSuffix = ".private"

// Register hides paths from the binds of the calling user's listeners on this host, for as long as they exist.
func Register(log *slog.Logger, paths ...string) {
	if err := register(paths); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		log.Warn("skerry docker will not know to hide this process's files from bind mounts; name them in the runners' binds.hide", "err", err)
	}
}

func register(paths []string) error {
	dir := LocalDir(os.Getuid())
	if err := MakeDir(dir); err != nil {
		return err
	}
	registered(os.Getuid())
	for _, name := range Absolute(paths...) {
		err := os.Symlink(name, fmt.Sprintf("%s/%.16x%s", dir, sha256.Sum256([]byte(name)), registeredSuffix))
		if err != nil && !errors.Is(err, os.ErrExist) {
			return err
		}
	}
	return nil
}

// registered also forgets the paths that are gone, if they are the caller's.
func registered(uid int) (paths Private) {
	if _, err := statOwn(LocalDir(uid), uid); err != nil {
		return nil
	}
	links, _ := filepath.Glob(LocalDir(uid) + "/*" + registeredSuffix) // the pattern is valid
	for _, link := range links {
		if _, err := os.Stat(link); errors.Is(err, os.ErrNotExist) && uid == os.Getuid() {
			_ = os.Remove(link)
		} else if target, err := os.Readlink(link); err == nil {
			paths = append(paths, target)
		}
	}
	return paths
}

// PrivateOf returns a user's default and registered paths, which include Dirs.
func PrivateOf(uid int, home string) Private {
	paths := append(registered(uid), "/etc/skerry", "/var/lib/skerry")
	if filepath.IsAbs(home) {
		paths = append(paths, filepath.Join(home, ".config", "skerry"), filepath.Join(home, ".local", "share", "skerry"))
	}
	return append(paths, Dirs(uid, home)...)
}

// Below returns the outermost paths that are in source, relative to it and sorted. It compares
// inodes, because links and the host's mounts can give a directory several paths. It fails if source is no longer info.
func (p Private) Below(source string, info os.FileInfo) (names []string, _ error) {
	above := ancestors(source)
	if len(above) == 0 || !os.SameFile(above[0].info, info) {
		return nil, &os.PathError{Op: "check", Path: source, Err: syscall.ESTALE}
	}
	for _, name := range p {
		chain := ancestors(name)
		if len(chain) > 0 && slices.ContainsFunc(above, chain[0].same) {
			return nil, ErrPrivate
		}
		if i := slices.IndexFunc(chain, above[0].same); i > 0 {
			names = append(names, strings.TrimPrefix(chain[0].path[len(chain[i].path):], "/"))
		}
	}
	slices.Sort(names)
	all := slices.Clone(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		return slices.ContainsFunc(all, func(dir string) bool { return strings.HasPrefix(name, dir+"/") })
	}), nil
}

// Within reports whether name is dir or is inside it, and exists.
func Within(name, dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && slices.ContainsFunc(ancestors(name), place{info: info}.same)
}

type place struct {
	path string
	info os.FileInfo
}

func (p place) same(other place) bool { return os.SameFile(p.info, other.info) }

// ancestors starts with the file itself. It is empty if that cannot be reached.
func ancestors(name string) (chain []place) {
	name, err := filepath.EvalSymlinks(name)
	if err != nil || !filepath.IsAbs(name) {
		return nil
	}
	for ; ; name = filepath.Dir(name) {
		info, err := os.Lstat(name)
		if err != nil {
			return chain
		}
		chain = append(chain, place{name, info})
		if name == filepath.Dir(name) {
			return chain
		}
	}
}
