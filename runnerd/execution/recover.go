package execution

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// Recover takes up what had not ended when the daemon stopped: running
// executions are waited for again, ended ones are committed, those that never
// started are queued in their old order, and those whose supervisor is gone
// without a verdict become unknown. Nothing is run twice (I2, I3).
func (e *Engine) Recover(ctx context.Context, workspaces map[string]*workspace.Workspace) error {
	open, err := e.unfinished(ctx, workspaces)
	if err != nil {
		return fmt.Errorf("recover executions: %w", err)
	}
	if err := errors.Join(e.Runtime.IDs.Resume(ctx, e.journal), e.markLost(ctx, open)); err != nil {
		return err
	}
	for _, r := range open {
		if err := e.inspect(ctx, r); err != nil {
			return fmt.Errorf("recover execution %s: %w", r.ID, err)
		}
	}
	for id, w := range workspaces {
		if len(w.Running.IDs()) == 0 {
			if err := e.settle(w); err != nil {
				return fmt.Errorf("recover workspace %s: %w", id, err)
			}
		}
	}
	// Nothing starts or commits until everything that is running has been counted.
	for _, r := range open {
		if err := r.Plan.Gate.Enqueue(true); err != nil {
			return fmt.Errorf("recover execution %s: %w", r.ID, err)
		}
		e.live.Add(r.Execution)
	}
	for _, r := range open {
		e.wg.Go(func() { e.resume(r) })
	}
	return nil
}

// recovered is an execution that an earlier daemon left open.
type recovered struct {
	*live.Execution
	// mayHaveStarted: it is concurrent, or the first ordered one of its workspace.
	mayHaveStarted bool
	lost           bool
}

func (e *Engine) unfinished(ctx context.Context, workspaces map[string]*workspace.Workspace) ([]*recovered, error) {
	open, err := e.journal.Unfinished(ctx)
	if err != nil {
		return nil, err
	}
	var all []*recovered
	blocked := map[*workspace.Workspace]bool{}
	for _, o := range open {
		w := workspaces[o.Record.Workspace]
		if w == nil && o.Record.Workspace != "" {
			return nil, fmt.Errorf("%s: its workspace %s has no record", o.Record.Id, o.Record.Workspace)
		}
		var l Launch
		if err := json.Unmarshal(o.Launch, &l); err != nil {
			return nil, fmt.Errorf("%s: read launch: %w", o.Record.Id, err)
		}
		r := &recovered{Execution: e.newExecution(w, o.Record, l), mayHaveStarted: l.Concurrent || !blocked[w]}
		blocked[w] = blocked[w] || !l.Concurrent
		all = append(all, r)
	}
	return all, nil
}

// metaDisowned holds the id of the last execution that a copied journal came with.
const metaDisowned = "disowned_through"

// Disown makes Recover end all executions accepted so far as unknown, without
// starting or signalling any. It is for a copied data directory: they may have run,
// or still run, from the original.
func (e *Engine) Disown(ctx context.Context) error {
	last, err := e.journal.LastExecution(ctx)
	if err != nil {
		return err
	}
	return e.journal.SetMeta(ctx, map[string]string{metaDisowned: last})
}

// settle lets the next in the queue be a commit of what a crash may have left
// in the directory, so that it is not taken for the work of who comes next.
func (e *Engine) settle(w *workspace.Workspace) error {
	ticket, err := w.Requeue()
	if err != nil {
		return err
	}
	e.wg.Go(func() {
		defer ticket.Release()
		select {
		case <-ticket.Admitted():
		case <-e.ctx.Done():
			return
		}
		select {
		case e.settling <- struct{}{}:
		case <-e.ctx.Done():
			return
		}
		defer func() { <-e.settling }()
		if err := w.Settle(e.ctx); err != nil && e.ctx.Err() == nil {
			e.log.Error("workspace not settled", "workspace", w.ID, "err", err)
		}
	})
	return nil
}

// markLost finds the executions that may have run before a reboot or in another
// copy of the data directory. Their files prove nothing, because they were not
// synced. The list is saved with the boot id, in case this daemon crashes too.
func (e *Engine) markLost(ctx context.Context, open []*recovered) error {
	const bootKey, lostKey = "boot_id", "lost_in_reboot"
	now, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return fmt.Errorf("recover executions: %w", err)
	}
	meta := map[string]string{}
	for _, key := range []string{bootKey, lostKey, metaDisowned} {
		if meta[key], err = e.journal.Meta(ctx, key); err != nil {
			return err
		}
	}
	boot := strings.TrimSpace(string(now))
	rebooted := meta[bootKey] != "" && meta[bootKey] != boot
	var lost []string
	for _, r := range open {
		id := r.ID
		if r.lost = rebooted && r.mayHaveStarted || strings.Contains(meta[lostKey], id) || id <= meta[metaDisowned]; r.lost {
			lost = append(lost, id)
		}
	}
	if meta[bootKey] == boot {
		return nil
	}
	return e.journal.SetMeta(ctx, map[string]string{bootKey: boot, lostKey: strings.Join(lost, " ")})
}

// inspect finds out whether an execution has started.
func (e *Engine) inspect(ctx context.Context, r *recovered) (err error) {
	dir := e.Logs.dir(r.ID)
	var found supervised.Found
	switch _, missing := os.Stat(dir); {
	case r.lost:
	case !errors.Is(missing, fs.ErrNotExist):
		found, err = r.Process.Attach(ctx, dir)
	case r.mayHaveStarted:
		// If somebody removed the directory of a running sandbox, it would run twice (I3, I6).
		r.lost, err = supervisor.EndAbandoned(dir)
	}
	switch {
	case err != nil:
		return err
	case r.lost:
		e.log.Warn("execution lost: the host was restarted or its directory removed", "execution", r.ID)
		r.BeginWriting()
	case r.Started():
		e.log.Info("execution found again", "execution", r.ID, "state", found.State)
		r.Update(func(record *skerryv1.Execution) { record.State = skerryv1.StateRunning }) // its exit has the time
		r.BeginWriting()
	default:
		e.log.Info("execution queued again", "execution", r.ID)
	}
	return nil
}

// resume continues an execution that is back in its queue.
func (e *Engine) resume(r *recovered) {
	defer r.Plan.Gate.Close()
	switch {
	case r.lost:
		e.runLost(r.Execution)
	case r.Started() || e.awaitRelease(r.Execution):
		e.run(r.Execution)
	}
}

// runLost ends an execution of before a restart of the host.
func (e *Engine) runLost(x *live.Execution) {
	if x.Ticket.Wait(e.ctx) != nil {
		return
	}
	exit := supervisor.Exit{Kind: supervisor.KindLost, Ended: e.cfg.Now(),
		Detail: "the host was restarted, or the execution's records removed or copied, before the end was committed; its outcome is unknown"}
	x.Plan.Gate.Enter()
	if x.Plan.Gate.Leave(exit) {
		e.commit(x, finished{Exit: exit})
	}
}

// HoldRecovered makes the executions that Recover queues wait until release. An agent
// may have been archived while the daemon was down. Call it before Recover.
func (e *Engine) HoldRecovered() (release func()) {
	held := make(chan struct{})
	e.held = held
	return sync.OnceFunc(func() { close(held) })
}

// awaitRelease returns false if the engine closes first.
func (e *Engine) awaitRelease(x *live.Execution) bool {
	if e.held == nil {
		return true
	}
	select {
	case <-e.held:
	case <-x.Process.Stopping():
	case <-e.ctx.Done():
		return false
	}
	return true
}
