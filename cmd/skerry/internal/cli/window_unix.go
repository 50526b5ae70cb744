//go:build unix

package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// windowChanges reports terminal resizes until ctx ends.
func windowChanges(ctx context.Context, _ *app) <-chan os.Signal {
	ch := make(chan os.Signal, 1)
	signal.Notify(ch, syscall.SIGWINCH)
	context.AfterFunc(ctx, func() { signal.Stop(ch) })
	return ch
}
