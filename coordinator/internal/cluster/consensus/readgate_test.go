package consensus

import (
	"errors"
	"testing"
	"testing/synctest"
)

// A call passes only on a confirmation that began after it came, and calls that
// wait share one.
func TestReadGateSharesLaterRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rounds := 0
		release := make(chan error)
		gate := newReadGate(func() error {
			rounds++
			return <-release
		})
		results := make(chan error, 100)
		pass := func() { results <- gate.pass(t.Context()) }
		go pass()
		synctest.Wait() // the first round has begun
		for range 50 {
			go pass()
		}
		synctest.Wait() // all of them have joined the one that is next
		release <- nil
		if err := <-results; err != nil {
			t.Error(err)
		}
		release <- errDeposed
		for range 50 {
			if err := <-results; !errors.Is(err, errDeposed) {
				t.Errorf("passed on a confirmation of before: %v", err)
			}
		}
		synctest.Wait()
		if rounds != 2 {
			t.Errorf("%d rounds for 51 calls", rounds)
		}
	})
}
