package retry

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestDelay(t *testing.T) {
	b := Backoff{First: time.Second, Max: 5 * time.Second}
	for failures, seconds := range map[int]time.Duration{-1: 0, 0: 0, 1: 1, 2: 2, 3: 4, 4: 5, 1 << 30: 5} {
		if got := b.Delay(failures); got != seconds*time.Second {
			t.Errorf("after %d failures: %v", failures, got)
		}
	}
	if got := (Backoff{First: time.Hour, Max: time.Second}).Delay(1); got != time.Second {
		t.Errorf("the first delay is %v, above the maximum", got)
	}
}

func TestDo(t *testing.T) {
	busy, refused := errors.New("busy"), errors.New("refused")
	for name, c := range map[string]struct {
		patience, timeout time.Duration
		results           []error
	}{
		"success":         {Forever, time.Hour, []error{busy, busy, nil}},
		"permanent error": {Forever, time.Hour, []error{busy, refused}},
		"patience ends":   {4 * time.Second, time.Hour, []error{busy, busy, busy}},
		"no patience":     {0, time.Hour, []error{busy}},
		"context ends":    {Forever, 2 * time.Second, []error{busy, busy}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				calls := 0
				err := Backoff{First: time.Second, Max: time.Minute}.Do(ctx, c.patience, func(err error) bool { return errors.Is(err, busy) }, func() error {
					calls++
					return c.results[calls-1]
				})
				if calls != len(c.results) || !errors.Is(err, c.results[calls-1]) {
					t.Errorf("%d calls: %v", calls, err)
				}
			})
		})
	}
}
