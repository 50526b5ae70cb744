package sandboxinit

import (
	"cmp"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// mountPart mounts a file or directory of a volume, whose mount has the right flags already.
// The host's root is gone by now. It checks what it has opened, because others can change the links.
func (s scratch) mountPart(dir, name string) error {
	source, openErr := os.OpenFile(dir+name, unix.O_PATH, 0)
	if openErr == nil {
		defer source.Close()
	}
	inside, err := statInside(dir, name)
	if err := cmp.Or(err, openErr); err != nil {
		return fmt.Errorf("subpath: %w; use one that exists, and has no absolute link and none that leaves the volume", cmp.Or(errors.Unwrap(err), err))
	}
	if opened, err := source.Stat(); err != nil || !os.SameFile(opened, inside) {
		return errors.New("subpath: it was replaced during the start; try again")
	}
	return s.bind(descriptorPath(source), inside.IsDir())
}

// statInside follows only the links that stay in dir.
func statInside(dir, name string) (os.FileInfo, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	return root.Stat(name)
}
