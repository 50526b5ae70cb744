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
	if err := errors.Join(e.ids.resume(ctx, e.journal), e.markLost(ctx, open)); err != nil {
		return err
	}
	for _, r := range open {
		if err := e.inspect(ctx, r); err != nil {
			return fmt.Errorf("recover execution %s: %w", r.record.Id, err)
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
	var resumed []func()
	for _, r := range open {
		run, err := e.resume(r)
		if err != nil {
			return fmt.Errorf("recover execution %s: %w", r.record.Id, err)
		}
		resumed = append(resumed, run)
	}
	for _, run := range resumed {
		e.wg.Go(run)
	}
	return nil
}

// recovered is an execution that an earlier daemon left open.
type recovered struct {
	record *skerryv1.Execution
	launch Launch
	w      *workspace.Workspace
	// mayHaveStarted: it is concurrent, or the first ordered one of its workspace.
	mayHaveStarted bool
	lost           bool
	handle         *supervisor.Handle // nil if it is lost or never started
}

func (e *Engine) unfinished(ctx context.Context, workspaces map[string]*workspace.Workspace) ([]*recovered, error) {
	open, err := e.journal.Unfinished(ctx)
	if err != nil {
		return nil, err
	}
	var all []*recovered
	blocked := map[*workspace.Workspace]bool{}
	for _, o := range open {
		r := &recovered{record: o.Record, w: workspaces[o.Record.Workspace]}
		if r.w == nil && o.Record.Workspace != "" {
			return nil, fmt.Errorf("%s: its workspace %s has no record", o.Record.Id, o.Record.Workspace)
		}
		if err := json.Unmarshal(o.Launch, &r.launch); err != nil {
			return nil, fmt.Errorf("%s: read launch: %w", o.Record.Id, err)
		}
		r.mayHaveStarted = r.launch.Concurrent || !blocked[r.w]
		blocked[r.w] = blocked[r.w] || !r.launch.Concurrent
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
		id := r.record.Id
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
	id := r.record.Id
	if r.mayHaveStarted && !r.lost {
		if r.lost, err = e.abandoned(id); err != nil {
			return err
		}
	}
	if r.lost {
		e.log.Warn("execution lost: the host was restarted or its directory removed", "execution", id)
		writes(r.w, id)
		return nil
	}
	h, state, err := e.attach(ctx, id)
	if err != nil {
		return err
	}
	if state == supervisor.StateNeverStarted {
		e.log.Info("execution queued again", "execution", id)
		return nil
	}
	e.log.Info("execution found again", "execution", id, "state", state)
	if err := e.launcher.Resume(id, r.w, r.launch); err != nil {
		e.log.Error("execution continues without its network", "execution", id, "err", err)
	}
	r.handle = h
	writes(r.w, id)
	return nil
}

// resume puts an execution back into its queue and returns what continues it.
func (e *Engine) resume(r *recovered) (run func(), err error) {
	ticket, err := enqueueIn(r.w, r.record.Id, r.launch, true)
	if err != nil {
		return nil, err
	}
	x := newLive(r.w, ticket, r.record, r.launch)
	if x.rank != nil {
		x.rank.now.hosts = e.Gangs.hostsOf(r.record.Id, r.launch)
	}
	if r.handle != nil {
		x.found(r.handle)
		x.free = e.slots.occupy(x)
	}
	e.live.add(x)
	if r.lost {
		return func() { e.runLost(x) }, nil
	}
	return func() {
		if r.handle == nil && !e.awaitRelease(x) {
			x.ticket.Release()
			return
		}
		e.run(x, r.handle)
	}, nil
}

// runLost ends an execution of before a restart of the host.
func (e *Engine) runLost(x *live) {
	defer x.ticket.Release()
	select {
	case <-x.ticket.Admitted():
	case <-e.ctx.Done():
		return
	}
	exit := supervisor.Exit{Kind: supervisor.KindLost, Ended: e.cfg.Now(),
		Detail: "the host was restarted, or the execution's records removed or copied, before the end was committed; its outcome is unknown"}
	if e.Gangs.enter(x); e.Gangs.leave(x, exit) {
		e.complete(x, exit, func() {})
	}
}

// abandoned ends the sandbox of an execution whose directory somebody removed.
// Without a look it would count as never started, and run twice at once (I3, I6).
func (e *Engine) abandoned(id string) (bool, error) {
	dir := e.Logs.dir(id)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return supervisor.EndAbandoned(dir)
}

func (e *Engine) attach(ctx context.Context, id string) (*supervisor.Handle, supervisor.State, error) {
	dir := e.Logs.dir(id)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil, supervisor.StateNeverStarted, nil
	}
	return supervisor.Attach(ctx, dir)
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
