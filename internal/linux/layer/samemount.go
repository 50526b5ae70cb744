package layer

import (
	"errors"
	"path"

	"golang.org/x/sys/unix"
)

// SameMount reports whether an absolute directory is, or would be created, in the same mount as the directory base.
func SameMount(base, dir string) bool {
	err := unix.Rename(base+"/.", dir+"/.") // the kernel compares the mounts, and then refuses these names
	if errors.Is(err, unix.ENOENT) && dir != "/" {
		return SameMount(base, path.Dir(dir))
	}
	return !errors.Is(err, unix.EXDEV)
}
