package audit

import (
	"context"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

type callKey struct{}

// Command gives the call in ctx a command that it starts, although its request does not contain it.
func Command(ctx context.Context, command *skerryv1.Command) {
	c, ok := ctx.Value(callKey{}).(*call)
	if !ok || !c.recorder.options.Commands {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entry.command = command
}

// Unchanged declares that the unary call in ctx only polls or repeats what is known. It
// is then recorded like a read, unless its handler calls undo.
func Unchanged(ctx context.Context) (undo func()) {
	c, ok := ctx.Value(callKey{}).(*call)
	if !ok || c.recorder.options.Reads {
		return func() {}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.covered || c.announced { // a started record needs its result
		return func() {}
	}
	c.covered = false
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.covered = true
		if c.timer != nil && !c.ended {
			c.timer.Reset(startedAfter)
		}
	}
}
