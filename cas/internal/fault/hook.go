package fault

import (
	"fmt"
	"runtime/debug"

	"skerry.internal/internal/telemetry/panics"
)

// Hook lets a test see each step that the store takes on the disk, and end
// it there with an error. It is nil in use.
type Hook func(step string) error

// At announces a step that is about to be taken, or was.
func (f Hook) At(step string) error {
	if f == nil {
		return nil
	}
	return f(step)
}

// Guarded runs something on a mapped file. What damage makes it panic about,
// or the kernel refuse to page in, becomes the error that damage makes.
func Guarded(damage func(reason string) error, fn func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			panics.Report(nil, "reading a mapped file of the store", p)
			err = damage(fmt.Sprint("reading it failed: ", p))
		}
	}()
	return fn()
}
