//go:build !linux

package files

import (
	"io/fs"
	"os"
)

func statusOf(fs.FileInfo) (inode uint64, changed int64) { return 0, 0 }

func isDeleted(*os.File) bool { return false }

func isLocked(*os.File) bool { return false }

func hasDefaultACL(*os.File) bool { return false }

func inherit(_, _ *os.File) {}
