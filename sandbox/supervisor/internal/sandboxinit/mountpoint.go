package sandboxinit

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// A sandbox with devices shares the root of a running instance, which can replace any path in it
// at any time. So a path is opened once, and the descriptor is checked and used.

var errPointReplaced = errors.New("the mount point was replaced during the start; try again")

// mountAt mounts on name itself, and never where a link in its place leads.
func mountAt(source, name, kind string, flags uintptr, data string) error {
	target, _, err := openUnlessLink(name)
	if err != nil {
		return err
	}
	defer target.Close()
	return unix.Mount(source, descriptorPath(target), kind, flags, data)
}

func openUnlessLink(name string) (*os.File, os.FileInfo, error) {
	f, err := os.OpenFile(name, unix.O_PATH|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, nil, err
	}
	info, err := f.Stat()
	if err == nil && info.Mode()&os.ModeSymlink != 0 {
		err = errPointReplaced
	}
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, info, nil
}

// openBind opens name if source is still mounted there.
func openBind(source, name string) (*os.File, error) {
	want, err := os.Stat(source)
	if err != nil {
		return nil, err
	}
	f, got, err := openUnlessLink(name)
	if err == nil && !os.SameFile(got, want) {
		f.Close()
		return nil, errPointReplaced
	}
	return f, err
}
