package cli

import (
	"context"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// tellAfter keeps what starts soon from a word about its waiting.
const tellAfter = time.Second

// tellQueued says once to somebody at a terminal what an execution waits for,
// who would see nothing else. stop must be called; then nothing more is said.
func tellQueued(ctx context.Context, a *app, c *client.Client, e *skerryv1.Execution) (stop func()) {
	if a.json || !isTerminal(a.stderr) || skerryv1.Terminal(e.State) {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		if rest(ctx, tellAfter) != nil {
			return
		}
		res, err := c.Executions.GetExecution(ctx, connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: e.Id}))
		if err != nil || res.Msg.Execution.GetState() != skerryv1.StateQueued {
			return // whoever follows it tells what is wrong
		}
		_, _ = fmt.Fprintf(a.stderr, "skerry: execution %s waits for %s\r\n", e.Id, awaited(res.Msg.Execution))
	}()
	return func() { cancel(); <-done }
}

func awaited(e *skerryv1.Execution) string {
	if e.WaitingFor != "" {
		return display.OneLine(e.WaitingFor)
	}
	return "the workspace, which another execution holds; see: skerry exec list"
}
