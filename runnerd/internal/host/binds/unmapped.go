package binds

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/hostbind"
	"skerry.internal/internal/linux/hostprobe"
)

// Without an ID-mapped mount, a root daemon's container is not the Unix user. It gets what a file allows to all, and
// what it allows to the sandbox's own ids on the host. A source therefore needs no mapping if
//
//   - it is mounted read-only,
//   - both the user and all others can read everything in it, and
//   - the files that the sandbox's ids create cannot appear in it. Those are in writable volumes, or a project's account makes them.

// maxDepth limits the descriptors of one check.
const maxDepth = 128

// needsMapping says why a source needs a mapping of ids.
type needsMapping string

func (n needsMapping) Error() string { return string(n) }

// Account has the host's ids that the operator gives to an agent's project. A zero id stands for the agent's own.
type Account struct {
	UID, GID int
	Groups   []int
}

// has reports whether all ids of an account are the user's.
func (u *user) has(a Account) bool {
	isForeign := func(gid int) bool { return gid != 0 && !u.isIn(uint32(gid)) }
	return (a.UID == 0 || a.UID == u.UID) && !isForeign(a.GID) && !slices.ContainsFunc(a.Groups, isForeign)
}

// checkUnmapped applies the parts of the rule that need no walk through the source.
func (s source) checkUnmapped(f *os.File) error {
	switch {
	case !s.mount.ReadOnly:
		return needsMapping("it is writable")
	case !s.user.has(s.settings.Account):
		return needsMapping("your project runs with a host user or group that is not yours")
	}
	if _, err := checkMode(f, "."); err != nil {
		return err
	}
	overlaps, err := hostbind.Within(s.mount.Dir, s.settings.Volumes...)
	for i := 0; err == nil && !overlaps && i < len(s.settings.Volumes); i++ {
		overlaps, err = hostbind.Within(s.settings.Volumes[i], s.mount.Dir)
	}
	switch {
	case overlaps:
		return needsMapping("it overlaps a writable volume")
	case errors.Is(err, os.ErrPermission): // NFS with root_squash
		return needsMapping("a file server denies root the path to it or to a volume")
	}
	return err
}

// checkMode returns the type of a file whose mode lets all users use it.
func checkMode(f *os.File, name string) (kind uint32, _ error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return 0, err
	}
	kind, needed := st.Mode&unix.S_IFMT, uint32(unix.S_IROTH)
	if kind == unix.S_IFDIR || st.Mode&0o111 != 0 {
		needed |= unix.S_IXOTH
	}
	switch {
	case kind != unix.S_IFDIR && kind != unix.S_IFREG && kind != unix.S_IFLNK:
		return 0, needsMapping(fmt.Sprintf("%.200q in it is not an ordinary file", name))
	case st.Mode&needed != needed:
		return 0, needsMapping(fmt.Sprintf("%.200q in it is not open to all users", name))
	}
	return kind, nil
}

// checkOpenToAll must run with the user's access to files. It includes the mounts below f.
func checkOpenToAll(ctx context.Context, f *os.File, name string, depth int) error {
	if depth > maxDepth {
		return needsMapping(fmt.Sprintf("it has more than %d levels", maxDepth))
	}
	kind, err := checkMode(f, name)
	if err != nil || kind == unix.S_IFLNK || ctx.Err() != nil {
		return cmp.Or(err, ctx.Err())
	}
	opened, err := os.OpenFile(fmt.Sprint("/proc/self/fd/", f.Fd()), os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err == nil {
		defer opened.Close()
		if kind == unix.S_IFDIR {
			err = checkEntries(ctx, opened, name, depth+1)
		}
	}
	if errors.Is(err, os.ErrPermission) {
		return needsMapping(fmt.Sprintf("%.200q in it is closed to you", name))
	}
	return err
}

// checkEntries walks by descriptors, so that a concurrent change cannot lead it through a link.
func checkEntries(ctx context.Context, dir *os.File, dirName string, depth int) error {
	for {
		names, err := dir.Readdirnames(1024)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		for _, name := range names {
			fd, err := unix.Openat(int(dir.Fd()), name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
			if err == nil {
				entry := os.NewFile(uintptr(fd), name)
				err = checkOpenToAll(ctx, entry, path.Join(dirName, name), depth)
				entry.Close()
			}
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
	}
}

// refuseUnmapped turns the error of a check above into a refusal. cause is the failure of the ID-mapped mount.
func (s source) refuseUnmapped(err, cause error) error {
	why, ok := errors.AsType[needsMapping](err)
	if !ok {
		return unavailable(s.field(), err)
	}
	lacking := "The source, or a mount below it, does not support that on Linux " + hostprobe.Kernel()
	if errors.Is(cause, unix.ENOSYS) {
		lacking = "That needs Linux 5.12, and the runner's kernel (" + hostprobe.Kernel() + ") lacks it"
	}
	return unsupported(s.field(), "use your own runner or pool, or bind read-only what all users can read (chmod -R o+rX)",
		"a root daemon needs an ID-mapped mount for the source, because %s. %s", why, lacking)
}
