package sciencediscovery

import (
	"context"
	"sync"
)

// queues runs the tasks of each workspace in order, independently of any request.
type queues struct {
	start func(func(context.Context))
	stop  func() // cancels the tasks and waits for them

	mu    sync.Mutex
	tails map[int]<-chan struct{}
}

func newQueues(ctx context.Context) *queues {
	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	q := &queues{tails: map[int]<-chan struct{}{}}
	q.start = func(task func(context.Context)) { tasks.Go(func() { task(ctx) }) }
	q.stop = func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		cancel()
		tasks.Wait()
	}
	return q
}

// add returns a channel that is closed when the task has finished.
func (q *queues) add(slot int, task func(context.Context)) <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	previous, done := q.tails[slot], make(chan struct{})
	q.tails[slot] = done
	q.start(func(ctx context.Context) {
		defer close(done)
		if previous != nil {
			<-previous
		}
		task(ctx)
	})
	return done
}

// do runs a task in its turn, unless ctx ends first.
func (q *queues) do(ctx context.Context, slot int, task func() error) error {
	var err error
	select {
	case <-q.add(slot, func(context.Context) { err = task() }):
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
