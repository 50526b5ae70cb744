package object

import (
	"errors"
	"fmt"
	"reflect"
)

// Sentinel errors that package cas exports and documents.
var (
	ErrCorrupt = errors.New("corrupt")
	ErrLocked  = errors.New("store is locked by another process; stop it or use another directory")
	ErrVersion = errors.New("unknown format version")
	ErrInvalid = errors.New("invalid")
	ErrClosed  = errors.New("store is closed")
	ErrFailed  = errors.New("store failed to reach stable storage; reopen it")
)

// VersionError says what was found. It matches ErrVersion.
type VersionError struct {
	What      string
	Got, Want uint64
}

// Error implements error.
func (e *VersionError) Error() string {
	return fmt.Sprintf("%s has version %d and this build knows %d; use the build that wrote it", e.What, e.Got, e.Want)
}

// Unwrap makes errors.Is(err, ErrVersion) true.
func (e *VersionError) Unwrap() error { return ErrVersion }

// StoreError is a failure of the store rather than of the tree.
type StoreError struct{ Err error }

func (e *StoreError) Error() string { return e.Err.Error() }
func (e *StoreError) Unwrap() error { return e.Err }

// ErrWalkStopped ends a read; the walk has its own error by then.
var ErrWalkStopped = errors.New("walk stopped")

// As implements errors.As for cas.VersionError.
func (e *VersionError) As(target any) bool { return AsPublic(e, target) }

// AsPublic lets errors.As convert err to the type of the same name and fields that
// package cas declares. An alias there would change the type's identity in the API.
func AsPublic(err error, target any) bool {
	from, to := reflect.ValueOf(err), reflect.ValueOf(target).Elem()
	ok := to.Kind() == reflect.Pointer && to.Type().Elem().Name() == from.Type().Elem().Name() && from.CanConvert(to.Type())
	if ok {
		to.Set(from.Convert(to.Type()))
	}
	return ok
}
