//go:build !linux && !darwin

package filecopy

import "io/fs"

func stampOf(fs.FileInfo) stamp { return stamp{} }
