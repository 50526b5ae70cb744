//go:build !linux

package filecopy

import "os"

func awaitWrites(*os.File) error { return nil }
