//go:build unix

package filecopy

import (
	"os"
	"path"
	"time"

	"golang.org/x/sys/unix"
)

func setSymlinkTime(root *os.Root, name string, modified time.Time) error {
	dir, err := root.Open(path.Dir(name))
	if err != nil {
		return err
	}
	defer dir.Close()
	at := unix.NsecToTimespec(modified.UnixNano())
	return unix.UtimesNanoAt(int(dir.Fd()), path.Base(name), []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW)
}
