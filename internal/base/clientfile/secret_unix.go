//go:build unix

package clientfile

import (
	"io"
	"path/filepath"

	"github.com/google/renameio/v2"
)

// WriteSecret replaces path with a synced file that only its owner can read.
func WriteSecret(path string, fill func(io.Writer) error) error {
	f, err := renameio.NewPendingFile(path, renameio.WithTempDir(filepath.Dir(path)), renameio.WithPermissions(0o600))
	if err != nil {
		return err
	}
	defer func() { _ = f.Cleanup() }()
	if err := fill(f); err != nil {
		return err
	}
	return f.CloseAtomicallyReplace()
}
