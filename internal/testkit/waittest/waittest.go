// Package waittest is how tests wait. A wait has no limit of its own: it may take a quarter of the
// time that is left until the test's deadline (go test -timeout). A busy machine then does not fail it,
// and a wait that does fail leaves time for its report, the cleanup and the other tests.
//
// A condition that can no longer hold, for example because a process has exited, should call t.Fatal.
// WhileRunning does that for a child process.
// Inside a synctest bubble, a wait may take ten minutes of virtual time.
package waittest

import (
	"context"
	"errors"
	"testing"
	"time"
)

const (
	// share is the divisor of the time that is left.
	share = 4
	// withoutDeadline is the limit in benchmarks and with -timeout 0.
	withoutDeadline = time.Hour
	// virtualLimit is the limit in a synctest bubble, where a test has no deadline.
	virtualLimit = 10 * time.Minute

	firstPause = time.Millisecond
	lastPause  = 20 * time.Millisecond
	// A check that takes long, such as one that starts a program, gets a longer pause, up to costlyPause.
	costlyPause = 200 * time.Millisecond
)

// Virtual reports whether the caller runs in a synctest bubble, whose clock starts in the year 2000.
func Virtual() bool { return time.Now().Year() < 2020 }

// Limit returns how long a wait that starts now may take.
func Limit(t testing.TB) time.Duration {
	if _, plain := t.(*testing.T); plain && Virtual() { // its Deadline would panic
		return virtualLimit
	}
	timed, ok := t.(interface{ Deadline() (time.Time, bool) })
	if !ok {
		return withoutDeadline
	}
	deadline, ok := timed.Deadline()
	if !ok {
		return withoutDeadline
	}
	return time.Until(deadline) / share
}

// Deadline returns when a wait that starts now must end, as net.Conn.SetDeadline takes it.
func Deadline(t testing.TB) time.Time { return time.Now().Add(Limit(t)) }

// Context returns a context for a call that blocks. It ends at Deadline, or with the test.
// Unlike t.Context, it also works in a cleanup function.
func Context(t testing.TB) context.Context {
	parent := t.Context()
	if parent.Err() != nil {
		parent = context.Background()
	}
	ctx, cancel := context.WithTimeout(parent, Limit(t))
	t.Cleanup(cancel)
	return ctx
}

// For calls check until it returns nil. Otherwise the test fails with what it waited for and the last error.
func For(t testing.TB, what string, check func() error) {
	t.Helper()
	began := time.Now()
	if err := Poll(t, check); err != nil {
		t.Fatalf("waited %v for: %s: %v", since(began), what, err)
	}
}

var errFalse = errors.New("the condition does not hold")

// Until is For with a condition that has no state to report.
func Until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	For(t, what, func() error {
		if !holds() {
			return errFalse
		}
		return nil
	})
}

// Poll is For that returns the last error, for a goroutine or a caller that continues after a failure.
func Poll(t testing.TB, check func() error) error {
	t.Helper()
	deadline := Deadline(t)
	for pause := firstPause; ; pause = min(pause*5/4, lastPause) {
		// The last check starts after the deadline, so that a slow one does not end the wait with an old result.
		began := time.Now()
		err := check()
		if err == nil || began.After(deadline) {
			return err
		}
		time.Sleep(max(pause, min(3*time.Since(began), costlyPause)))
	}
}

// Receive returns the next value of a channel, or the zero value if it is closed.
func Receive[T any](t testing.TB, what string, from <-chan T) (value T) {
	t.Helper()
	began := time.Now()
	select {
	case value = <-from:
	case <-time.After(Limit(t)):
		t.Fatalf("waited %v for: %s", since(began), what)
	}
	return value
}

func since(began time.Time) time.Duration { return time.Since(began).Round(time.Second) }
