package waittest

import (
	"context"
	"sync/atomic"
	"testing"
)

// Unnoticed returns a context whose cancellation shows in Err, but does not close Done.
// It prolongs the moment in which the goroutines that wait for a cancelled context have not run yet.
func Unnoticed(t testing.TB) (ctx context.Context, cancel func()) {
	u := &unnoticed{Context: t.Context()}
	return u, func() { u.cancelled.Store(true) }
}

type unnoticed struct {
	context.Context
	cancelled atomic.Bool
}

// Err implements context.Context.
func (u *unnoticed) Err() error {
	if u.cancelled.Load() {
		return context.Canceled
	}
	return u.Context.Err()
}
