package workspace

import "context"

// AwaitRepair is called by a writer that holds the lane and whose commit
// failed. It returns true when Repair asks to try again, false when ctx ends.
// The writer's next Commit answers the Repair.
func (w *Workspace) AwaitRepair(ctx context.Context) bool {
	select {
	case w.repair <- w.commitTried():
		return true
	case <-ctx.Done():
		return false
	}
}

// Repair commits what is in the directory and opens the workspace for writers
// again. A writer that is stuck on its commit is told to try it once more;
// otherwise Repair waits for its turn and commits itself.
func (w *Workspace) Repair(ctx context.Context) error {
	if w.Writable() == nil {
		return nil
	}
	ticket, err := w.Enqueue(Claim{Access: Concurrent, Owner: "a repair", Force: true})
	if err != nil {
		return err
	}
	defer ticket.Release()
	select {
	case tried := <-w.repair:
		return w.afterRetry(ctx, tried)
	case <-ticket.admitted:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	lock := w.LockCommits()
	defer lock.Release()
	select {
	case tried := <-w.repair:
		return w.afterRetry(ctx, tried)
	case <-lock.admitted:
		_, err := w.Commit(ctx, "repair:")
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// afterRetry waits for the stuck writer's commit and tells how it went.
func (w *Workspace) afterRetry(ctx context.Context, tried <-chan struct{}) error {
	select {
	case <-tried:
		return w.Writable()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// commitTried gives a channel that is closed at the end of the next Commit.
func (w *Workspace) commitTried() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.tried
}

// AwaitLock waits for a ticket of LockCommits, unless the workspace stops being
// Writable: the lock's holder may then keep it until a repair.
func (w *Workspace) AwaitLock(ctx context.Context, lock *Ticket) error {
	for {
		tried := w.commitTried()
		if err := w.Writable(); err != nil {
			return err
		}
		select {
		case <-lock.admitted:
			return w.Writable()
		case <-tried:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Delete takes the path asked out of the directory, with everything below it if
// recursive. The caller holds the lane, or the workspace needs repair:
// this is how an agent makes room when a command of its own has
// filled the disk and no other may start. It commits nothing.
func (w *Workspace) Delete(asked string, recursive bool) error {
	return w.writer.Delete(asked, recursive, func() {
		if w.stuck() {
			w.retrySoon()
		}
	})
}
