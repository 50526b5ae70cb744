package sandboxinit

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

var errReplaced = errors.New("its source was changed during the start; try again")

// mountHostFile checks what the host command has mounted, because others can change the host's links.
func (s scratch) mountHostFile() error {
	source := "." + s.Dir
	var st unix.Stat_t
	if err := unix.Lstat(source, &st); err != nil || st.Dev != s.Host.Device || st.Ino != s.Host.Inode {
		return errReplaced
	}
	pinned := map[string]bool{}
	for _, name := range s.Host.Hidden {
		// What the sandbox's root cannot reach needs no cover.
		if err := hide(source, name, pinned); err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EACCES) {
			return fmt.Errorf("hide Skerry's files: %w", err)
		}
	}
	return s.bind(source, st.Mode&unix.S_IFMT == unix.S_IFDIR)
}

// hide covers a path in dir. Its parents become mount points, so that the sandbox cannot rename
// them and find the files under another name at its next start.
func hide(dir, name string, pinned map[string]bool) error {
	first, rest, isParent := strings.Cut(name, "/")
	at := dir + "/" + first
	switch info, err := os.Lstat(at); {
	case err != nil:
		return err
	case info.Mode()&os.ModeSymlink != 0:
		return errReplaced
	case !isParent && info.IsDir():
		return unix.Mount("tmpfs", at, "tmpfs", unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV, "mode=755")
	case !isParent:
		return unix.Mount("./dev/null", at, "", unix.MS_BIND, "")
	case !pinned[at]:
		if err := unix.Mount(at, at, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			return err
		}
		pinned[at] = true
	}
	return hide(at, rest, pinned)
}
