package cli

import (
	"context"
	"time"

	"skerry.internal/internal/base/pause"
)

// windowChanges polls for terminal resizes until ctx ends: Windows has no SIGWINCH.
func windowChanges(ctx context.Context, a *app) <-chan struct{} {
	ch := make(chan struct{}, 1)
	rows, cols, _ := a.windowSize()
	go func() {
		for pause.For(ctx, 250*time.Millisecond) {
			if r, c, _ := a.windowSize(); (r != rows || c != cols) && len(ch) == 0 {
				rows, cols = r, c
				ch <- struct{}{}
			}
		}
	}()
	return ch
}
