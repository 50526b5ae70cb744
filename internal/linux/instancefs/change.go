package instancefs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// owner is who gets a file. A nil owner leaves it to the process's user.
type owner struct{ uid, gid int }

// give ignores a failure: an id outside the instance's range stays root.
func (o *owner) give(name string) {
	if o != nil {
		_ = os.Lchown(name, o.uid, o.gid)
	}
}

// mkdirAll gives the directories that it creates to o.
func (o *owner) mkdirAll(dir string) error {
	if info, err := os.Stat(dir); err == nil && info.IsDir() {
		return nil
	}
	if parent := filepath.Dir(filepath.Clean(dir)); parent != dir {
		if err := o.mkdirAll(parent); err != nil {
			return err
		}
	}
	err := os.MkdirAll(dir, 0o755)
	if err == nil {
		o.give(dir)
	}
	return err
}

func (r Request) mkdir(out io.Writer) error {
	if info, err := os.Stat(r.Path); err == nil && info.IsDir() {
		return &os.PathError{Op: "mkdir", Path: r.Path, Err: unix.EEXIST}
	}
	if err := r.owner.mkdirAll(r.Path); err != nil {
		return err
	}
	return stat(r.Path, out)
}

func (r Request) move(out io.Writer) error {
	if _, err := os.Lstat(r.Path); err != nil {
		return err
	}
	if err := r.owner.mkdirAll(filepath.Dir(filepath.Clean(r.Destination))); err != nil {
		return err
	}
	err := unix.Rename(r.Path, r.Destination)
	if errors.Is(err, unix.EXDEV) { // another mount, or a directory of the image
		text, failed := exec.CommandContext(context.Background(), "/bin/mv", "-fT", "--", r.Path, r.Destination).CombinedOutput()
		if err = nil; failed != nil {
			err = fmt.Errorf("it must be copied, and /bin/mv failed: %s", cmp.Or(string(bytes.TrimSpace(text)), failed.Error()))
		}
	}
	if err != nil {
		return &os.LinkError{Op: "move", Old: r.Path, New: r.Destination, Err: err}
	}
	return stat(r.Destination, out)
}
