package instances

import (
	"context"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
)

// tasks are the goroutines that end with a Manager.
type tasks struct {
	ctx  context.Context //nolint:containedctx // their lifetime
	stop context.CancelFunc

	mu sync.Mutex
	wg sync.WaitGroup
}

func newTasks() *tasks {
	ctx, stop := context.WithCancel(context.Background())
	return &tasks{ctx: ctx, stop: stop}
}

// spawn does nothing after close.
func (t *tasks) spawn(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed() {
		t.wg.Go(f)
	}
}

func (t *tasks) closed() bool { return t.ctx.Err() != nil }

func (t *tasks) close() {
	t.mu.Lock()
	t.stop()
	t.mu.Unlock()
	t.wg.Wait()
}

// await waits for a channel that a task closes.
func (t *tasks) await(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-t.ctx.Done():
		return problem.New(connect.CodeUnavailable, problem.ShuttingDown, "repeat the call", "the runner is shutting down").Retry()
	}
}
