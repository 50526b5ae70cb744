package sandboxinit

import (
	"errors"
	"fmt"
	"os"
	"path"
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
		err := hide(source, name, pinned)
		for errors.Is(err, unix.EACCES) && strings.Contains(name, "/") { // a closed directory can be opened later
			name = path.Dir(name)
			err = hide(source, name, pinned)
		}
		if err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("hide Skerry's files: %w", err)
		}
	}
	return s.bind(source, st.Mode&unix.S_IFMT == unix.S_IFDIR)
}

// hide covers a path in dir. Its parents become mount points, so that the sandbox cannot rename
// them and find the files under another name at its next start.
func hide(dir, name string, pinned map[string]bool) error {
	parents, walked := strings.Split(name, "/"), ""
	for _, parent := range parents[:len(parents)-1] {
		walked += "/" + parent
		next, err := pin(dir+"/"+parent, pinned[walked])
		if err != nil {
			return err
		}
		defer next.Close()
		dir, pinned[walked] = descriptorPath(next), true
	}
	target, info, err := openUnlessLink(dir + "/" + parents[len(parents)-1])
	if err != nil {
		return err
	}
	defer target.Close()
	if info.IsDir() {
		return unix.Mount("tmpfs", descriptorPath(target), "tmpfs", unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV, "mode=755")
	}
	return unix.Mount("./dev/null", descriptorPath(target), "", unix.MS_BIND, "")
}

// pin opens a directory, and first makes it a mount point unless that is done.
func pin(name string, done bool) (*os.File, error) {
	dir, _, err := openUnlessLink(name)
	if err != nil || done {
		return dir, err
	}
	defer dir.Close()
	if err := unix.Mount(descriptorPath(dir), descriptorPath(dir), "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return nil, err
	}
	return openBind(descriptorPath(dir), name)
}
