package layer

import (
	"math"

	"golang.org/x/sys/unix"
)

// CopyDir copies a directory with its owners, modes, times and links to the new directory to.
// It is for the root of a sandbox's user namespace, who can no longer reach the host's files.
func CopyDir(from, to string) error {
	umask := unix.Umask(0)
	defer unix.Umask(umask)
	v, err := view{}.add(&source{}, from+"/.")
	if err != nil {
		return err
	}
	defer v.close()
	c := &copier{owners: owners{Ranged: true, Count: math.MaxInt32}, buf: make([]byte, bufferSize), links: links{}}
	var st unix.Stat_t
	if err := unix.Fstat(v[0].handle(), &st); err != nil {
		return err
	}
	if err := unix.Mkdir(to, 0o700); err != nil {
		return err
	}
	if err := c.directory(to, v); err != nil {
		return err
	}
	return c.owners.applyDir(to, c.owners.read(v[0].handle(), &st))
}
