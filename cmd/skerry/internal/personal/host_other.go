//go:build !linux

package personal

import "errors"

func measure(string) (disk, error) { return disk{}, errors.ErrUnsupported }

func suspended(int) bool { return false }

func resume(int) {}
