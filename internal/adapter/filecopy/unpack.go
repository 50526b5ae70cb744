package filecopy

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"skerry.internal/internal/base/filetime"
)

// Unpack extracts an untrusted archive, whose first entry is ".", as name in the
// directory parent. It creates symlinks but never writes through one, and
// replaces a file only with a complete one. Modes are subject to the umask. The
// files' content is also written to progress.
func Unpack(r io.Reader, parent, name string, progress io.Writer, watch *RuleWatch, backups *Backups, times *DownloadTimes) error {
	return (&unpacker{top: name, watch: watch, backups: backups, times: times}).all(r, parent, progress)
}

// UnpackContents is Unpack for an archive of a directory's contents as tar writes it. It
// also makes hard links, and returns an error for each device or pipe that it skipped.
func UnpackContents(r io.Reader, parent, name string, progress io.Writer, watch *RuleWatch, backups *Backups, times *DownloadTimes) (skipped []error, _ error) {
	u := &unpacker{top: name, watch: watch, backups: backups, times: times, files: map[string]bool{}}
	err := u.all(r, parent, progress)
	return u.skipped, err
}

func (u *unpacker) all(r io.Reader, parent string, progress io.Writer) (err error) {
	if u.root, err = os.OpenRoot(parent); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, u.restrictDirs(), u.root.Close()) }()
	u.dirTimes = map[string]time.Time{}
	if u.dirs = map[string]bool{".": u.files != nil}; u.files != nil {
		if err := u.mkdir(u.top, 0o777); err != nil {
			return fmt.Errorf("%s: %w", filepath.Join(parent, u.top), err)
		}
	}
	defer func() {
		u.finishDirs()
		u.times.add(parent, u.top, u.written)
	}()
	u.watch.top = filepath.Join(parent, u.top)
	archive := tar.NewReader(r)
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			_, err = io.Copy(io.Discard, r) // the sender may still report an error
			return err
		}
		if err != nil {
			return err
		}
		if err := u.entry(h, io.TeeReader(archive, progress)); err != nil {
			return fmt.Errorf("%s: %w", filepath.Join(parent, u.top, h.Name), err)
		}
	}
}

type unpacker struct {
	root    *os.Root
	top     string
	watch   *RuleWatch
	backups *Backups
	times   *DownloadTimes
	// dirs are the archive's names that are known to be real directories.
	dirs map[string]bool
	// restricted are new directories that get their mode once they are filled.
	restricted []entry
	// files are the names that a hard link may refer to. Only UnpackContents sets it.
	files   map[string]bool
	skipped []error
	// dirTimes has the earlier times of the directories that existed, and have gained no name.
	dirTimes map[string]time.Time
	// copiedDirs has the directories of the archive.
	copiedDirs []filetime.File
	// written has the regular files, and at the end the directories. They then get their times.
	written []filetime.File
}

// finishDirs undoes the effect of the temporary files on the directories' times, and adds the directories to written.
// As with cp, only a new name or a touch changes a directory for make.
func (u *unpacker) finishDirs() {
	for dir, modified := range u.dirTimes {
		_ = u.root.Chtimes(dir, time.Time{}, modified) // some file systems refuse it
	}
	for _, dir := range u.copiedDirs {
		earlier, isSame := u.dirTimes[dir.Path]
		dir.Changed = !isSame || earlier.Before(dir.Time)
		dir.Replaced = earlier
		u.written = append(u.written, dir)
	}
}

func (u *unpacker) entry(h *tar.Header, content io.Reader) error {
	if u.files != nil {
		h.Name = path.Clean(h.Name)
	}
	isTop := h.Name == "." && h.Typeflag == tar.TypeDir
	inside := h.Name != "." && filepath.IsLocal(h.Name) && path.Clean(filepath.ToSlash(h.Name)) == h.Name && u.dirs[path.Dir(h.Name)]
	if !isTop && !inside {
		return errors.New("the archive names a path outside its directories")
	}
	to, mode := path.Join(u.top, h.Name), fs.FileMode(h.Mode&0o777)
	var write func(tmp string) error
	switch h.Typeflag {
	case tar.TypeDir:
		u.dirs[h.Name] = true
		u.copiedDirs = append(u.copiedDirs, filetime.File{Path: to, Time: h.ModTime, IsDir: true})
		return u.mkdir(to, mode)
	case tar.TypeSymlink:
		write = func(tmp string) error { return u.root.Symlink(h.Linkname, tmp) }
	case tar.TypeReg:
		write = func(tmp string) error { return create(u.root, tmp, mode, copyFrom(content)) }
	default:
		if u.files == nil {
			return errors.New("not a regular file, directory or symlink")
		}
		if h.Typeflag != tar.TypeLink || !u.files[path.Clean(h.Linkname)] {
			u.skipped = append(u.skipped, fmt.Errorf("%s was not copied: not a regular file, directory or symlink", to))
			return nil
		}
		write = func(tmp string) error { return u.root.Link(path.Join(u.top, h.Linkname), tmp) }
	}
	if u.files != nil {
		u.files[h.Name] = h.Typeflag != tar.TypeSymlink
	}
	u.watch.Note(filepath.Join(u.root.Name(), to))
	var replaced time.Time
	if info, err := u.root.Lstat(to); err == nil {
		replaced = info.ModTime()
	} else {
		delete(u.dirTimes, path.Dir(to))
	}
	var changed bool
	err := install(u.root, to, true, func(tmp string) error {
		err := write(tmp)
		if err == nil {
			changed, err = u.backups.keepOther(u.root, to, tmp)
		}
		return err
	})
	if err == nil && h.Typeflag == tar.TypeReg {
		u.written = append(u.written, filetime.File{Path: to, Time: h.ModTime, Changed: changed || u.isOlder(to, h.ModTime), Replaced: replaced})
	}
	return err
}

// isOlder reports whether a file that has kept its time was touched at the source.
func (u *unpacker) isOlder(name string, atSource time.Time) bool {
	info, err := u.root.Lstat(name)
	return err == nil && info.ModTime().Before(atSource)
}

func (u *unpacker) mkdir(name string, mode fs.FileMode) error {
	made := u.root.Mkdir(name, mode|0o700)
	if made != nil && !errors.Is(made, fs.ErrExist) {
		return made
	}
	info, err := u.root.Lstat(name)
	switch {
	case err != nil:
		return err
	case !info.IsDir():
		return errors.New("exists and is not a directory; remove it or choose another destination")
	case made != nil:
		u.dirTimes[name] = info.ModTime()
	case mode&0o700 != 0o700:
		u.restricted = append(u.restricted, entry{name: name, mode: info.Mode() & mode})
	}
	if made == nil {
		delete(u.dirTimes, path.Dir(name))
	}
	return nil
}

func (u *unpacker) restrictDirs() (err error) {
	for _, dir := range slices.Backward(u.restricted) {
		err = errors.Join(err, u.root.Chmod(dir.name, dir.mode))
	}
	return err
}
