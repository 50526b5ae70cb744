// Package sysfs builds the /sys that sandboxes see: plain copies of an allowlist of
// the host's attributes. A real sysfs would expose serial numbers, disks and the
// devices of other executions.
package sysfs

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Tree maps paths relative to /sys to their content. Parents are implied.
type Tree map[string]Node

// Node is a file, directory or symbolic link.
type Node struct {
	Type fs.FileMode
	Text string // content or link target
}

// Digest identifies the content.
func (t Tree) Digest() string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%#v", t))) // fmt sorts map keys
}

// Write creates the tree in dir, readable by all. Equal files are hard links, since
// a large host has over ten thousand of them. Existing entries are kept.
func (t Tree) Write(dir string) error {
	written := map[string]string{}
	for name, node := range t {
		path := filepath.Join(dir, name)
		if err := mkdirAll(filepath.Dir(path)); err != nil {
			return err
		}
		if err := node.write(path, written); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

func (n Node) write(path string, written map[string]string) error {
	switch n.Type {
	case fs.ModeDir:
		return mkdirAll(path)
	case fs.ModeSymlink:
		return os.Symlink(n.Text, path)
	}
	if same, ok := written[n.Text]; ok && os.Link(same, path) == nil {
		return nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o444)
	if err != nil {
		return err
	}
	written[n.Text] = path
	_, err = f.WriteString(n.Text)
	return errors.Join(err, f.Chmod(0o444), f.Close())
}

// mkdirAll ignores the umask.
func mkdirAll(dir string) error {
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(mkdirAll(filepath.Dir(dir)), os.Mkdir(dir, 0o755), os.Chmod(dir, 0o755))
}

// Store returns a directory below parent that holds the tree. Equal trees share
// one, which never changes.
func (t Tree) Store(parent string) (string, error) {
	final := filepath.Join(parent, t.Digest())
	if _, err := os.Stat(final); err == nil {
		return final, nil
	}
	tmp, err := os.MkdirTemp(parent, "new-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tmp)
	if err := errors.Join(os.Chmod(tmp, 0o755), t.Write(tmp)); err != nil {
		return "", err
	}
	if err := os.Rename(tmp, final); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return final, nil
}

// OpenStore returns a parent for Store below stateDir. It removes those of earlier
// boots, which no sandbox uses and which a power failure may have torn.
func OpenStore(stateDir string) (string, error) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", err
	}
	name := fmt.Sprintf("sys-%.8x", sha256.Sum256(boot))
	all, err := fs.Glob(os.DirFS(stateDir), "sys-*")
	for _, old := range all {
		if old != name {
			err = errors.Join(err, os.RemoveAll(filepath.Join(stateDir, old)))
		}
	}
	dir := filepath.Join(stateDir, name)
	return dir, errors.Join(err, mkdirAll(dir))
}
