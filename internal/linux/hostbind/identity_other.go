//go:build !linux

package hostbind

import (
	"errors"
	"fmt"
	"os"
)

const noFollow = 0

var errNotLinux = fmt.Errorf("the client does not run Linux: %w", errors.ErrUnsupported)

// ownerOf returns no user's ids.
func ownerOf(os.FileInfo) (uid, gid int) { return -2, -2 }

// Refresh does nothing, because no bind is mounted.
func Refresh(string) {}

// Open fails, because only Linux can be compared with a runner.
func Open(string) (*os.File, error) { return nil, errNotLinux }

// Identify fails as Open does.
func Identify(*os.File) (Identity, string, error) { return Identity{}, "", errNotLinux }
