package layer

import (
	"errors"
	"path"

	"golang.org/x/sys/unix"
)

// InRootMount reports whether an absolute directory is, or would be created, in the same mount as "/".
func InRootMount(dir string) bool {
	err := unix.Rename("/.", dir+"/.") // the kernel compares the mounts, and then refuses these names
	if errors.Is(err, unix.ENOENT) && dir != "/" {
		return InRootMount(path.Dir(dir))
	}
	return !errors.Is(err, unix.EXDEV)
}
