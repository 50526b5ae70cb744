package sandboxinit

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// scratch is a volume during changeRoot, when relative paths name the old root.
type scratch struct {
	wire.Scratch
	// reserved are the mounts that follow.
	reserved []wire.EntryMount
}

// mountScratch runs before the other mounts, so that it can neither cover them nor copy from them.
// own is a directory of the image that one of them will hide.
func mountScratch(e *wire.Entry, own string) error {
	if len(e.Scratch) == 0 {
		return nil
	}
	var volumes []scratch
	for i, s := range e.Scratch {
		s.Label = cmp.Or(s.Label, fmt.Sprint("scratch volume ", i+1)) // the daemon hides the paths in errors
		volumes = append(volumes, scratch{s, e.Mounts})
	}
	sortParentsFirst(volumes)
	if err := fillOnce(volumes, own); err != nil {
		return err
	}
	for _, s := range volumes {
		if err := s.mount(); err != nil {
			return fmt.Errorf("mount %s: %w", s.Label, err)
		}
	}
	return nil
}

// followLinks resolves the part of a path that exists.
func followLinks(name string) string {
	if target, err := filepath.EvalSymlinks(name); err == nil || name == "/" {
		return target
	}
	return filepath.Join(followLinks(filepath.Dir(name)), filepath.Base(name))
}

// sortParentsFirst orders mounts so that none hides another. The links in a path count, unless a mount will cover them.
func sortParentsFirst(volumes []scratch) {
	slices.SortFunc(volumes, func(a, b scratch) int { return strings.Compare(a.Path, b.Path) })
	places := map[string]string{}
	for i, s := range volumes {
		places[s.Path] = followLinks(s.Path)
		for _, parent := range volumes[:i] {
			if rest, ok := strings.CutPrefix(s.Path, parent.Path+"/"); ok {
				places[s.Path] = places[parent.Path] + "/" + rest
			}
		}
	}
	slices.SortStableFunc(volumes, func(a, b scratch) int { return strings.Compare(places[a.Path], places[b.Path]) })
}

// fillOnce leaves a mark in the instance's layer, so that a later start brings no deleted file back.
func fillOnce(volumes []scratch, own string) error {
	if err := makeMountPoint(own, true); err != nil {
		return err
	}
	mark := own + "/scratch-filled"
	if _, err := os.Lstat(mark); err == nil {
		return nil
	}
	for _, s := range volumes {
		if s.Subpath != "" || s.Dir == "" || s.Host != nil {
			continue
		}
		if err := s.fill(); err != nil {
			return fmt.Errorf("fill %s: %w", s.Label, err)
		}
	}
	return os.Mkdir(mark, 0o700)
}

// file names an entry of the volume's directory. Commands see only "data".
func (s scratch) file(name string) string { return "." + s.Dir + "/" + name }

func descriptorPath(f *os.File) string { return fmt.Sprint("./proc/self/fd/", f.Fd()) }

// openTarget checks what it has opened, because a running instance can change its links.
func (s scratch) openTarget(flags int) (*os.File, error) {
	target, err := os.OpenFile(s.Path, unix.O_PATH|flags, 0)
	if err != nil {
		return nil, err
	}
	resolved, err := os.Readlink(descriptorPath(target))
	covers := func(m wire.EntryMount) bool { return strings.HasPrefix(resolved+"/", m.Path+"/") }
	if resolved == "/" || resolved == "/etc" || slices.ContainsFunc(s.reserved, covers) {
		err = errors.New("its path leads to a directory that the sandbox needs; use another path")
	}
	if err != nil {
		target.Close()
		return nil, err
	}
	return target, nil
}

// fill gives an empty volume what the image has at its path. The copy is made beside the volume, so
// that one that was interrupted is never taken for its content.
func (s scratch) fill() error {
	lock, err := os.OpenFile(s.file("lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return os.NewSyscallError("flock", err)
	}
	umask := unix.Umask(0)
	defer unix.Umask(umask)
	mode := os.FileMode(0o777)
	if s.OwnerOnly {
		mode = 0o755
	}
	if err := os.MkdirAll(s.file("data"), mode); err != nil {
		return err
	}
	if err := s.publish(); err != nil || s.NoCopy || s.Only != "" || !isEmpty(s.file("data")) {
		return err
	}
	if err := s.copyImage(); err != nil {
		return err
	}
	return s.publish()
}

func isEmpty(name string) bool {
	dir, err := os.Open(name)
	if err != nil {
		return false
	}
	defer dir.Close()
	_, err = dir.Readdirnames(1)
	return errors.Is(err, io.EOF)
}

func (s scratch) copyImage() error {
	if err := os.RemoveAll(s.file("partial")); err != nil {
		return err
	}
	source, err := s.openTarget(unix.O_DIRECTORY)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer source.Close()
	if err := layer.CopyDir(descriptorPath(source), s.file("partial")); err != nil {
		return errors.Join(err, os.RemoveAll(s.file("partial")))
	}
	return os.Rename(s.file("partial"), s.file("copy"))
}

// publish moves a complete copy, if there is one, into the directory that others may have mounted.
func (s scratch) publish() error {
	entries, err := os.ReadDir(s.file("copy"))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		to := s.file("data/" + e.Name())
		if _, err := os.Lstat(to); err == nil { // a running member has made it
			continue
		}
		if err := os.Rename(s.file("copy/"+e.Name()), to); err != nil {
			return err
		}
	}
	var st unix.Stat_t
	if err := unix.Stat(s.file("copy"), &st); err != nil {
		return err
	}
	if err := unix.Chown(s.file("data"), int(st.Uid), int(st.Gid)); err != nil {
		return err
	}
	if err := unix.Chmod(s.file("data"), st.Mode&0o7777); err != nil {
		return err
	}
	return os.RemoveAll(s.file("copy"))
}

func (s scratch) mount() error {
	switch {
	case s.Tmpfs != nil:
		return s.mountTmpfs()
	case s.Host != nil:
		return s.mountHostFile()
	case s.Null:
		return s.bind("./dev/null", false)
	case s.Subpath != "":
		return s.mountPart(s.file(""), s.Subpath)
	}
	if s.ReadOnly { // the bind inherits it
		if err := remountReadOnly(s.file("")); err != nil {
			return err
		}
	}
	if s.Only != "" {
		return s.mountPart(s.file("data/"), s.Only)
	}
	return s.bind(s.file("data"), true)
}

// mountTmpfs keeps the mode of a directory that exists, as runc does.
func (s scratch) mountTmpfs() error {
	options, flags := *s.Tmpfs, uintptr(unix.MS_NOSUID|unix.MS_NODEV)
	var covered unix.Stat_t
	if options.Mode == nil && unix.Stat(s.Path, &covered) == nil {
		options.Mode = new(uint64(covered.Mode & 0o7777))
	}
	if !options.Exec {
		flags |= unix.MS_NOEXEC
	}
	if s.ReadOnly {
		flags |= unix.MS_RDONLY
	}
	_, missing := os.Stat(s.Path)
	target, err := s.mountPoint(true)
	if err != nil {
		return err
	}
	defer target.Close()
	if missing != nil && layer.SameMount("/", s.Path) { // the next start takes this mode
		_ = unix.Chmod(descriptorPath(target), 0o1777)
	}
	return unix.Mount("tmpfs", descriptorPath(target), "tmpfs", flags, options.Data())
}

func (s scratch) bind(source string, dir bool) error {
	target, err := s.mountPoint(dir)
	if err != nil {
		return err
	}
	defer target.Close()
	return unix.Mount(source, descriptorPath(target), "", unix.MS_BIND|unix.MS_REC, "")
}

// mountPoint follows the image's links, and creates a mount point that is missing.
func (s scratch) mountPoint(dir bool) (*os.File, error) {
	info, err := os.Stat(s.Path)
	switch {
	case err != nil && dir:
		err = os.MkdirAll(s.Path, 0o755)
	case err != nil:
		err = createFile(s.Path)
	case info.IsDir() != dir:
		err = errors.New("only one of its source and its path is a directory; use another path")
	}
	if err != nil {
		return nil, err
	}
	return s.openTarget(0)
}

func remountReadOnly(point string) error {
	var fs unix.Statfs_t
	if err := unix.Statfs(point, &fs); err != nil {
		return err
	}
	locked := uintptr(fs.Flags) & (unix.MS_NOEXEC | unix.MS_NOSUID)
	return unix.Mount("", point, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|unix.MS_NODEV|locked, "")
}
