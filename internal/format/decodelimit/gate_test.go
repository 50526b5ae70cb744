package decodelimit

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
)

func TestCallersTakeTurnsAtAGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, proceed := NewGate(), make(chan struct{})
		entered := make(chan string, 5)
		for _, caller := range []string{"a", "a", "a", "a", "b"} {
			go func() {
				leave, err := g.Enter(WithCaller(t.Context(), caller))
				if err != nil {
					t.Error(err)
					return
				}
				defer leave()
				entered <- caller
				<-proceed
			}()
			synctest.Wait()
		}
		if len(entered) != 1 {
			t.Errorf("%d calls are inside", len(entered))
		}
		cancelled, cancel := context.WithCancel(WithCaller(t.Context(), "c"))
		cancel()
		if _, err := g.Enter(cancelled); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		close(proceed)
		synctest.Wait()
		if order := []string{<-entered, <-entered}; !slices.Equal(order, []string{"a", "b"}) || len(g.callers.accounts) > 0 {
			t.Errorf("order %v, %d accounts left", order, len(g.callers.accounts))
		}
	})
}

func TestOneCallerCannotFillAWideGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, proceed := NewWideGate(2), make(chan struct{})
		entered := make(chan string, 5)
		for _, caller := range []string{"a", "a", "a", "b", "c"} {
			go func() {
				leave, err := g.Enter(WithCaller(t.Context(), caller))
				if err != nil {
					t.Error(err)
					return
				}
				defer leave()
				entered <- caller
				<-proceed
			}()
			synctest.Wait()
		}
		if inside := []string{<-entered, <-entered}; !slices.Equal(inside, []string{"a", "b"}) || len(entered) > 0 {
			t.Errorf("%v and %d more are inside", inside, len(entered))
		}
		close(proceed)
		synctest.Wait()
	})
}
