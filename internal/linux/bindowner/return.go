package bindowner

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/sudo"
)

// ReturnCommand is the subcommand of runnerd-shim that must call Return.
const ReturnCommand = "return-files"

// Return gives the owner those files of the sandbox's writable bind mounts that have the owner's numbers, and
// so belong to other ids on the host. No other user of the host has those ids, and the kernel lets the sandbox
// change no other user's files.
func Return(out, warnings io.Writer) error {
	owner := sudo.ReadConfig().Owner
	switch {
	case owner == nil || !owner.HasWritable():
		return errors.New("this container has no writable, mounted bind with a range of IDs; use -v DIRECTORY:/files on the runner that left the files")
	case os.Geteuid() != 0:
		return errors.New("only the container's root can return files; add --user 0")
	}
	r := &returner{uid: owner.UID, gid: owner.GID, warnings: warnings}
	for _, top := range slices.Sorted(maps.Keys(owner.Writable)) {
		if owner.Writable[top] {
			r.visit(unix.AT_FDCWD, top, top, 0) // the image's links may lead to the mount
		}
	}
	fmt.Fprintf(out, "files returned: %d\n", r.returned)
	if r.failed > 0 {
		return fmt.Errorf("files or directories that were left out: %d", r.failed)
	}
	return nil
}

// returner walks a tree by descriptors, so that a concurrent change cannot lead it through a link.
type returner struct {
	uid, gid         uint32
	warnings         io.Writer
	returned, failed int
}

func (r *returner) visit(parent int, name, shown string, flags int) {
	if err := r.take(parent, name, shown, flags); err != nil && !errors.Is(err, unix.ENOENT) {
		r.failed++
		fmt.Fprintf(r.warnings, "%q: %v\n", shown, err)
	}
}

func (r *returner) take(parent int, name, shown string, flags int) error {
	fd, err := unix.Openat(parent, name, unix.O_PATH|unix.O_CLOEXEC|flags, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	if uid, gid := toRoot(st.Uid, r.uid), toRoot(st.Gid, r.gid); uid == 0 || gid == 0 {
		if err = unix.Fchownat(fd, "", uid, gid, unix.AT_EMPTY_PATH); err == nil {
			r.returned++
		}
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return err
	}
	return errors.Join(err, r.list(fd, shown))
}

// toRoot returns the argument for chown.
func toRoot(have, named uint32) int {
	if have == named && named != 0 {
		return 0
	}
	return -1
}

func (r *returner) list(at int, shown string) error {
	fd, err := unix.Openat(at, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	dir := os.NewFile(uintptr(fd), shown)
	defer dir.Close()
	for {
		names, err := dir.Readdirnames(1024)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		for _, name := range names {
			r.visit(fd, name, path.Join(shown, name), unix.O_NOFOLLOW)
		}
	}
}
