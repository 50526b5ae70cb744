package filecopy

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// awaitWrites waits for a write to f that is in flight. On ext4 and tmpfs a read does not, but a
// search for data takes the lock that the writer holds.
func awaitWrites(f *os.File) error {
	offset, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil //nolint:nilerr // not a file on a disk
	}
	_, _ = f.Seek(0, unix.SEEK_DATA) // it fails if there is no data
	_, err = f.Seek(offset, io.SeekStart)
	return err
}
