// Package safelink opens the files of a sandbox for a process that has more rights than whoever made
// their symbolic links, such as init.
//
// # Design
//
// The kernel follows no link here. A link's text is looked up from the process's root instead, so one
// in /proc never leads to a descriptor or to another root. Images do link /etc/passwd and /home, so
// links are not refused altogether:
//   - A file behind a link is read only if it is outside /proc, and all users may reach and read it.
//   - A directory behind links is changed only if its owner also owns those links.
package safelink

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// maxLinks is the kernel's limit for one path.
const maxLinks = 40

const dirFlags = unix.O_PATH | unix.O_DIRECTORY

// Open opens an absolute path for reading. It does not wait for a FIFO's writer.
func Open(name string) (fd int, err error) {
	l := lookup{fd: -1}
	err = l.walk(name, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_NOCTTY)
	if err == nil {
		err = l.checkRead()
	}
	return l.result(err)
}

// OpenDir opens a directory for calls such as renameat. Unless mode is 0, it creates those that are missing.
func OpenDir(name string, mode uint32) (fd int, err error) {
	l := lookup{fd: -1, mode: mode}
	err = l.walk(name, dirFlags)
	if err == nil {
		err = l.checkChange()
	}
	return l.result(err)
}

// lookup is the state of a walk along one path.
type lookup struct {
	// fd is the last part that was opened.
	fd   int
	mode uint32
	// linkOwners has the owner of each link so far.
	linkOwners []uint32
	// private is set if a directory behind a link is closed to other users.
	private bool
}

func (l *lookup) walk(name string, lastFlags int) error {
	for parts := split(name); len(parts) > 0; {
		part, flags := parts[0], dirFlags
		parts = parts[1:]
		if len(parts) == 0 {
			flags = lastFlags
		}
		err := l.enter(part, flags)
		if errors.Is(err, unix.ENOENT) && l.mode != 0 {
			err = l.create(part)
		}
		if errors.Is(err, unix.ELOOP) || errors.Is(err, unix.ENOTDIR) {
			var target string
			target, err = l.readLink(part)
			parts = append(split(target), parts...)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// split returns "/" as the first part of an absolute path.
func split(name string) []string {
	parts := strings.FieldsFunc(name, func(r rune) bool { return r == '/' })
	if strings.HasPrefix(name, "/") {
		return slices.Insert(parts, 0, "/")
	}
	return parts
}

func (l *lookup) enter(part string, flags int) error {
	if len(l.linkOwners) > 0 && part != "/" && !l.othersMay(unix.S_IXOTH) {
		l.private = true
	}
	fd, err := unix.Openat(l.fd, part, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	l.close()
	l.fd = fd
	return nil
}

func (l *lookup) create(part string) error {
	if err := l.checkChange(); err != nil {
		return err
	}
	if err := unix.Mkdirat(l.fd, part, l.mode); err != nil && !errors.Is(err, unix.EEXIST) {
		return err
	}
	return l.enter(part, dirFlags)
}

// readLink takes the owner and the text from one descriptor, because the link can be replaced.
func (l *lookup) readLink(part string) (string, error) {
	if len(l.linkOwners) == maxLinks {
		return "", unix.ELOOP
	}
	link, err := unix.Openat(l.fd, part, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return "", err
	}
	defer unix.Close(link)
	var st unix.Stat_t
	if err := unix.Fstat(link, &st); err != nil || st.Mode&unix.S_IFMT != unix.S_IFLNK {
		return "", cmp.Or(err, error(unix.ENOTDIR))
	}
	text := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(link, "", text)
	if err != nil {
		return "", err
	}
	l.linkOwners = append(l.linkOwners, st.Uid)
	return string(text[:n]), nil
}

func (l *lookup) othersMay(bit uint32) bool {
	var st unix.Stat_t
	return unix.Fstat(l.fd, &st) == nil && st.Mode&bit != 0
}

func (l *lookup) checkRead() error {
	if len(l.linkOwners) == 0 {
		return nil
	}
	var fs unix.Statfs_t
	if err := unix.Fstatfs(l.fd, &fs); err != nil {
		return err
	}
	if l.private || !l.othersMay(unix.S_IROTH) || fs.Type == unix.PROC_SUPER_MAGIC {
		return unix.EACCES
	}
	return nil
}

// checkChange leaves a process that is not root to the kernel, because its commands have the same rights.
func (l *lookup) checkChange() error {
	if len(l.linkOwners) == 0 || os.Geteuid() != 0 {
		return nil
	}
	var st unix.Stat_t
	if err := unix.Fstat(l.fd, &st); err != nil {
		return err
	}
	if slices.ContainsFunc(l.linkOwners, func(owner uint32) bool { return owner != st.Uid }) {
		return unix.EACCES
	}
	return nil
}

func (l *lookup) result(err error) (int, error) {
	if err != nil {
		l.close()
		return -1, err
	}
	return l.fd, nil
}

func (l *lookup) close() {
	if l.fd >= 0 {
		unix.Close(l.fd)
	}
}
