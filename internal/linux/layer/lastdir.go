package layer

import (
	"golang.org/x/sys/unix"
)

// lastDir keeps a directory open, because an archive's next file is usually in the same one.
// Close it before anything is removed, since its path may then lead elsewhere.
type lastDir struct {
	name string
	fd   int
}

func (d *lastDir) open(name string) (int, error) {
	if name == d.name {
		return d.fd, nil
	}
	d.close()
	fd, err := unix.Open(name, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err == nil {
		*d = lastDir{name, fd}
	}
	return fd, err
}

func (d *lastDir) close() {
	if d.name != "" {
		_ = unix.Close(d.fd)
		d.name = ""
	}
}
