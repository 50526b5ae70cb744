package execution

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// erasePage is how many records are read or deleted in one step.
const erasePage = 500

func (e *Engine) liveOf(agents ...string) (all []*live) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, x := range e.live {
		if slices.Contains(agents, x.w.Agent) {
			all = append(all, x)
		}
	}
	return all
}

// CancelAgents cancels the executions of agents, and counts those that had not been cancelled.
func (e *Engine) CancelAgents(agents []string, queuedOnly bool, reason string) (cancelled int) {
	all := e.liveOf(agents...)
	if queuedOnly {
		all = slices.DeleteFunc(all, func(x *live) bool { return x.state() != skerryv1.StateQueued })
	}
	// All are marked before any is stopped, or the next in a queue could start.
	for _, x := range all {
		if _, first := x.requestCancel(reason); first {
			cancelled++
		}
	}
	for _, x := range all {
		if h := x.supervisor(); h != nil {
			e.tell(x, h, reason)
		}
	}
	return cancelled
}

// Oldest returns the age of an agent's oldest unfinished execution, and whether it has one.
func (e *Engine) Oldest(agent string) (age time.Duration, busy bool) {
	for _, x := range e.liveOf(agent) {
		x.mu.Lock()
		age, busy = max(age, e.cfg.Now().Sub(x.record.GetTimes().GetAccepted().AsTime())), true
		x.mu.Unlock()
	}
	return age, busy
}

// Recorded lists the ids of an agent's executions that match.
func (e *Engine) Recorded(ctx context.Context, agent string, match func(*skerryv1.Execution) bool) (ids []string, err error) {
	for before := ""; ; {
		page, err := e.journal.List(ctx, agent, "", before, erasePage)
		for _, r := range page {
			if before = r.GetId(); match(r) {
				ids = append(ids, r.GetId())
			}
		}
		if err != nil || len(page) < erasePage {
			return ids, err
		}
	}
}

// Files lists the host paths of the logs and other files of executions.
func (e *Engine) Files(ids []string) (paths []string, err error) {
	sorted := slices.Sorted(slices.Values(ids))
	entries, err := os.ReadDir(e.cfg.Dir)
	for _, entry := range entries {
		id, _, _ := strings.Cut(entry.Name(), ".")
		if _, found := slices.BinarySearch(sorted, id); found {
			paths = append(paths, filepath.Join(e.cfg.Dir, entry.Name()))
		}
	}
	return paths, err
}

// Erase removes the files and then the records of an agent's finished executions.
func (e *Engine) Erase(ctx context.Context, agent string, ids []string) error {
	ids = slices.DeleteFunc(ids, e.Live)
	paths, err := e.Files(ids)
	if err != nil {
		return err
	}
	for _, path := range paths {
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	for part := range slices.Chunk(ids, erasePage) {
		if err := e.journal.DeleteExecutions(ctx, agent, part); err != nil {
			return err
		}
	}
	return nil
}

// HoldRecovered makes the executions that Recover queues wait until release. An agent
// may have been archived while the daemon was down. Call it before Recover.
func (e *Engine) HoldRecovered() (release func()) {
	held := make(chan struct{})
	e.held = held
	return sync.OnceFunc(func() { close(held) })
}

// awaitRelease returns false if the engine closes first.
func (e *Engine) awaitRelease(x *live) bool {
	if e.held == nil {
		return true
	}
	select {
	case <-e.held:
	case <-x.cancelled:
	case <-e.ctx.Done():
		return false
	}
	return true
}
