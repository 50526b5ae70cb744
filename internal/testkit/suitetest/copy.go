package suitetest

import (
	"errors"
	"io/fs"
	"os"
)

// CopyLive is os.CopyFS for a directory in use. It starts again if a file
// disappears, as index files do when a store merges them in the background.
func CopyLive(to string, from fs.FS) error {
	for attempt := 1; ; attempt++ {
		err := os.CopyFS(to, from)
		if !errors.Is(err, fs.ErrNotExist) || attempt == 20 {
			return err
		}
		if err := os.RemoveAll(to); err != nil {
			return err
		}
	}
}
