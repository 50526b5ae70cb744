package clientfile

import (
	"errors"
	"io"
	"os"
)

// WriteSecret replaces path with a synced file, which inherits its directory's ACL.
func WriteSecret(path string, fill func(io.Writer) error) error {
	return Write(path, 0o600, func(f *os.File) error { return errors.Join(fill(f), f.Sync()) })
}
