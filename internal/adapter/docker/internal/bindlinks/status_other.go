//go:build !linux && !darwin

package bindlinks

import (
	"errors"
	"os"
)

func statusOf(string) (status, error) { return status{}, errors.ErrUnsupported }

func lock(*os.File) {}
