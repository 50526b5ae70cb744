// Package clientfile replaces a client's local file only once its new content is
// complete, on Linux, macOS and Windows. It also locates the context file.
package clientfile

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
)

// Write replaces path with what fill writes. Unlike renameio it does not wait for
// the disk and accepts names of the maximum length, as downloads need.
func Write(path string, mode os.FileMode, fill func(*os.File) error) error {
	dir, _ := filepath.Split(path)
	tmp, err := os.CreateTemp(cmp.Or(dir, "."), ".skerry-get-*")
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name())
	if err := errors.Join(fill(tmp), tmp.Chmod(mode), tmp.Close()); err != nil {
		return err
	}
	return os.Rename(tmp.Name(), path)
}
