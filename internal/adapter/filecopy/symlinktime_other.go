//go:build !unix

package filecopy

import (
	"errors"
	"os"
	"time"
)

func setSymlinkTime(*os.Root, string, time.Time) error { return errors.ErrUnsupported }
