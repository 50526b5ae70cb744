package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// tellAfter keeps what starts soon from a word about its waiting.
const tellAfter = time.Second

// tellQueued shows on a terminal what an execution waits for, whenever that changes.
// Without a terminal, it shows only that pilots fail to start, because waiting rarely cures that.
// The caller must call stop.
func tellQueued(ctx context.Context, a *app, c *client.Client, e *skerryv1.Execution) (stop func()) {
	terminal := isTerminal(a.stderr)
	if a.json || skerryv1.Terminal(e.State) || !terminal && e.State != skerryv1.StateQueued {
		return func() {}
	}
	interval, lineEnd := tellAfter, "\r\n"
	if !terminal { // a script may have many commands waiting
		interval, lineEnd = 5*tellAfter, "\n"
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for shown := ""; pause.For(ctx, interval); {
			now, err := refresh(ctx, c, e, time.Now())
			if err != nil || now.GetState() != skerryv1.StateQueued {
				return // the caller reports failures
			}
			if reason := awaited(now); reason != shown && (terminal || strings.Contains(reason, ": START_FAILED: ")) {
				shown = reason
				_, _ = fmt.Fprintf(a.stderr, "skerry: execution %s waits for %s%s", e.Id, reason, lineEnd)
			}
		}
	}()
	return func() { cancel(); <-done }
}

func awaited(e *skerryv1.Execution) string {
	if e.WaitingFor != "" {
		return display.OneLine(e.WaitingFor)
	}
	if e.GetCommand().GetInstance() != "" {
		return "its instance's runner; see: skerry exec list"
	}
	return "the workspace, which another execution holds; see: skerry exec list"
}
