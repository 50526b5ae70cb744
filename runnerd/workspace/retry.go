package workspace

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/internal/base/retry"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	retryCheck    = time.Second
	maxRetryDelay = 30 * time.Second
	// retryRegardless is when a commit is retried although its space has not returned.
	retryRegardless = 10 * time.Minute
	// retryWait is how long new work waits for a retry that it started.
	retryWait = 5 * time.Second
	// smallCommit is the free space that a commit of unknown size waits for.
	smallCommit = 1 << 20
)

// failure describes a workspace's last commit, if that failed.
type failure struct {
	at    time.Time
	count int   // consecutive failures, which determine the delay
	need  int64 // free bytes that the next try needs; 0 unless the disk was full
}

func (w *Workspace) noteFailure(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil {
		w.failure = failure{}
		return
	}
	w.failure = failure{at: time.Now(), count: w.failure.count + 1}
	if diskFull(err) {
		w.failure.need = smallCommit
	}
	if space := (*cas.SpaceError)(nil); errors.As(err, &space) {
		w.failure.need += space.Need
		w.manager.abandoned.Store(true)
	}
}

// stuck reports whether the directory has changes that could not be committed.
func (w *Workspace) stuck() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.state == skerryv1.WorkspaceNeedsRepair || w.state == skerryv1.WorkspaceFenced && !w.failure.at.IsZero()
}

// retryDue reports whether to retry a failed commit now. Half of a restore is never
// committed without a request.
func (w *Workspace) retryDue() bool {
	w.mu.Lock()
	f, partly := w.failure, w.detail == partlyRestored
	w.mu.Unlock()
	waited := time.Since(f.at)
	delay := retry.Backoff{First: retryCheck, Max: maxRetryDelay}.Delay(f.count)
	return !partly && waited >= delay && (waited >= retryRegardless || w.manager.hasFree(f.need))
}

func (m *Manager) hasFree(bytes int64) bool {
	var fs unix.Statfs_t
	return m.store.Statfs(m.dir, &fs) != nil || int64(fs.Bavail)*fs.Bsize >= bytes
}

// retrySoon ends the wait of a failed commit, whose files have become fewer.
func (w *Workspace) retrySoon() {
	w.mu.Lock()
	w.failure.count, w.failure.need = 0, min(w.failure.need, 1)
	w.mu.Unlock()
	w.manager.wakeRetries()
}

func (m *Manager) wakeRetries() {
	select {
	case m.retryNow <- struct{}{}:
	default:
	}
}

// awaitRetry lets new work start as soon as the space for a failed commit has returned.
func (w *Workspace) awaitRetry(ctx context.Context) {
	w.mu.Lock()
	need, tried := w.failure.need, w.tried
	w.mu.Unlock()
	if need == 0 || !w.manager.retrying.Load() || !w.manager.hasFree(need) {
		return
	}
	w.retrySoon()
	select {
	case <-tried:
	case <-time.After(retryWait):
	case <-ctx.Done():
	}
}

// RetryCommits repairs workspaces whose commits failed, until ctx ends. It calls
// collect when a commit that ran out of space has left garbage in the store.
func (m *Manager) RetryCommits(ctx context.Context, collect func(context.Context)) {
	m.retrying.Store(true)
	var tries sync.WaitGroup
	defer tries.Wait()
	tick := time.NewTicker(retryCheck)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-m.retryNow:
		}
		if m.abandoned.Swap(false) {
			tries.Go(func() { collect(ctx) })
		}
		for _, w := range m.All() {
			if w.stuck() && w.retryDue() && !w.retrying.Swap(true) {
				tries.Go(func() {
					defer w.retrying.Store(false)
					_ = w.Repair(ctx) // Commit logs and records a failure
				})
			}
		}
	}
}

func (m *Manager) countStuck() (n float64) {
	for _, w := range m.All() {
		if w.stuck() {
			n++
		}
	}
	return n
}
