package cli

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
)

func TestATerminatedWrapperWaitsOnlyThroughShortOutages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		awaitOutage(t.Context(), func(ctx context.Context) error {
			switch age := time.Since(began); {
			case age < 10*time.Second:
				return connect.NewError(connect.CodeUnavailable, io.EOF)
			case age > time.Minute:
				<-ctx.Done()
			}
			return ctx.Err()
		})
		if got := time.Since(began); got != time.Minute+termPatience {
			t.Errorf("it gave up after %v", got)
		}
	})
}
