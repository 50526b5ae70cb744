//go:build !linux

package files

import (
	"io/fs"
	"os"
)

func statusOf(fs.FileInfo) (inode uint64, changed int64) { return 0, 0 }

func isDeleted(*os.File) bool { return false }

// isAnothers is for a file that the user cannot write. It is another user's if its owner can.
func isAnothers(f *os.File) bool {
	info, err := f.Stat()
	return err != nil || info.Mode()&0o200 != 0
}

func isLocked(*os.File) bool { return false }

func hasDefaultACL(*os.File) bool { return false }

func inherit(_, _ *os.File) {}
