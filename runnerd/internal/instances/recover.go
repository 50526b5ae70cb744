package instances

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/internal/linux/layer"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/live"
	"skerry.internal/runnerd/internal/supervised"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// Recover finds the instances of an earlier daemon. Call it before the engine's Recover, which
// must know who writes to a workspace, and call resume after that.
func (m *Manager) Recover(ctx context.Context, workspaces map[string]*workspace.Workspace) (resume func(), err error) {
	bodies, err := m.cfg.Records.All(ctx)
	if err := errors.Join(err, os.MkdirAll(m.cfg.Dir, 0o700)); err != nil {
		return nil, fmt.Errorf("recover instances: %w", err)
	}
	finishDeletions, err := NamedVolumes{m}.recover()
	if err != nil {
		return nil, fmt.Errorf("recover named volumes: %w", err)
	}
	var all []*Instance
	for _, body := range bodies {
		r, status := record{}, &skerryv1.Instance{}
		if err := errors.Join(json.Unmarshal(body, &r), proto.Unmarshal(r.Status, status)); err != nil {
			return nil, fmt.Errorf("recover instances: %w", err)
		}
		m.mu.Lock()
		x := m.add(r, status)
		m.mu.Unlock()
		if w := workspaces[status.Workspace]; w != nil && w.Epoch() == r.Epoch {
			x.workspace = w
		}
		x.saved = true
		all = append(all, x)
	}
	next := []func(){m.measureVolumes, finishDeletions, NamedVolumes{m}.dropCopies}
	for _, x := range all { // from here on, DNS queries arrive and need all members
		next = append(next, x.recover(ctx))
	}
	orphans := m.orphans()
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, f := range append(next, func() { m.removeOrphans(orphans) }) {
			m.spawn(f)
		}
	}, nil
}

// recover returns what continues the instance. Nothing else uses it yet.
func (x *Instance) recover(ctx context.Context) func() {
	m, state := x.m, x.status.State
	x.Launch.Instance.Dir = x.dir("run") // the data directory may have moved
	if root := &x.Launch.Instance.Sandbox.Root; root.Dir != "" {
		root.Dir = x.dir("layer")
	}
	if id := x.imageID(); id != "" {
		if _, err := m.cfg.Images.Hold(id, x.id); err != nil {
			m.cfg.Log.WarnContext(ctx, "an instance's image is not available", "instance", x.id, "err", err)
		}
	}
	if err := checkMark(x); errors.Is(err, layer.ErrStripped) {
		m.cfg.Log.ErrorContext(ctx, "an instance cannot be resumed; see docs/backup.md", "instance", x.id, "err", err)
	}
	if state == skerryv1.InstanceStopped || state == skerryv1.InstanceFailed {
		return func() {} // the watcher removes it if that was begun
	}
	r := newRun(x)
	found, err := r.process.Attach(ctx, x.dir("run"))
	r.counted.inherited = true
	x.run = r
	ranMain := mainProcess{x}.recover(ctx) // a reboot may have lost the supervisor's files
	if state == skerryv1.InstanceStarting && (!x.Created || found.State == supervisor.StateNeverStarted) && !x.Deleting && !ranMain {
		return func() {
			x.update(func() {
				if !r.stopping() {
					x.begin(x.Launch.Timeout)
				}
			})
			r.handOver()
		}
	}
	r.rejoinWorkspace()
	if found.State != supervisor.StateRunning {
		return r.endedMeanwhile(err)
	}
	h := r.handle()
	return func() {
		// The earlier daemon may have died in a snapshot, or between a pause and its record.
		if h.AwaitStart(m.ctx) == nil && (state == skerryv1.InstancePaused || h.Resume(m.ctx) == nil) {
			m.wg.Go(r.serve)
		}
		r.watch()
	}
}

// checkMark skips a layer that the record does not describe yet. The start makes that again.
func checkMark(x *Instance) error {
	if !x.Created {
		return nil
	}
	return x.root().CheckMark(x.dir("layer"))
}

// handOver ends the run that stood in for an instance until it was started again.
func (r *run) handOver() {
	x := r.instance
	var next *run
	if x.update(func() { next = x.run }); next == r {
		r.end(supervisor.Exit{}, false)
		return
	}
	r.endAlive()
	x.update(r.markStarted)
	close(r.done)
}

func (r *run) rejoinWorkspace() {
	x := r.instance
	if w := x.workspace; w != nil {
		if r.ticket, _ = w.Enqueue(x.claim()); r.ticket != nil { // a fenced workspace has no queue
			w.Running.Add(x.id)
		}
	}
}

// endedMeanwhile takes a supervisor's files that are torn or missing for a sign of a reboot.
func (r *run) endedMeanwhile(attach error) func() {
	x := r.instance
	exit, found, _ := supervisor.ReadExit(x.dir("run"))
	if !found {
		exit = supervisor.Exit{Kind: supervisor.KindLost, Cause: exitcause.HostRestarted}
		x.m.cfg.Log.Warn("instance lost", "instance", x.id, "err", attach)
		_, _ = supervisor.EndAbandoned(x.dir("run")) // if somebody removed the directory
	}
	exit.Detail = live.Detail(exit)
	_, err := os.Stat(x.root().Path())
	lost := errors.Is(err, os.ErrNotExist)
	if lost {
		exit = supervisor.Exit{}
		r.process.Mark(supervised.Stop{Cause: "lost", Reason: errFilesLost.Error()})
	}
	return func() { r.end(exit, lost) }
}

// orphans are the directories of instances and groups that a crash kept from being recorded.
func (m *Manager) orphans() (dirs []string) {
	entries, _ := os.ReadDir(m.cfg.Dir) // the first start reports a failure
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range entries {
		if m.byID[e.Name()] == nil && m.groups[e.Name()] == nil {
			dirs = append(dirs, filepath.Join(m.cfg.Dir, e.Name()))
		}
	}
	return dirs
}

func (m *Manager) removeOrphans(dirs []string) {
	for _, dir := range dirs {
		_, err := supervisor.EndAbandoned(filepath.Join(dir, "run"))
		if err == nil && os.RemoveAll(dir) != nil { // its files may belong to other ids
			var host layer.Host
			if host, err = m.cfg.Images.Host(m.ctx); err == nil {
				err = errors.Join(layer.Root{Host: host, Dir: filepath.Join(dir, "layer")}.Remove(m.ctx), os.RemoveAll(dir))
			}
		}
		if err != nil && m.ctx.Err() == nil {
			m.cfg.Log.Warn("directory of an unknown instance not removed", "dir", dir, "err", err)
		}
	}
}
