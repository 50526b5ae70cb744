//go:build !linux

package dirlock

import "errors"

// Lock is a held directory.
type Lock struct{}

// Acquire returns errors.ErrUnsupported, because the daemons need Linux.
func Acquire(string) (*Lock, error) { return nil, errors.ErrUnsupported }

// Close does nothing.
func (*Lock) Close() error { return nil }

// Holder returns nil, because Acquire never succeeds.
func Holder(string) (*Owner, error) { return nil, nil }

// Shared returns false.
func Shared(string) bool { return false }
