package instances

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/layer"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/internal/instance/volumes"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// Recover finds the instances of an earlier daemon. Call it before the engine's Recover, which
// must know who writes to a workspace, and call resume after that.
func (m *Manager) Recover(ctx context.Context, workspaces map[string]*workspace.Workspace) (resume func(), err error) {
	all, err := m.load(ctx, workspaces)
	if err != nil {
		return nil, fmt.Errorf("recover instances: %w", err)
	}
	var owners []volumes.Owner
	known := map[string]bool{}
	for _, x := range all {
		known[x.id] = true
		if r := x.Record(); r.Group != "" && !known[r.Group] {
			known[r.Group] = true
			owners = append(owners, m.volumeOwner(r))
		}
	}
	finishVolumes, err := m.volumes.Recover(owners)
	if err != nil {
		return nil, err
	}
	entries, _ := os.ReadDir(m.cfg.Dir) // the first start reports a failure
	orphans := slices.DeleteFunc(entries, func(e os.DirEntry) bool { return known[e.Name()] })
	next := []func(){finishVolumes, func() { m.removeOrphans(orphans) }}
	for _, x := range all { // from here on, DNS queries arrive and need all members
		hasFiles := m.cfg.Roots.Recover(ctx, x.Record())
		if _, run := x.current(); run != nil {
			next = append(next, run.recover(ctx, hasFiles))
		}
	}
	return func() {
		for _, f := range next {
			m.tasks.spawn(f)
		}
	}, nil
}

// load adds the journal's records.
func (m *Manager) load(ctx context.Context, workspaces map[string]*workspace.Workspace) (all []*Instance, err error) {
	bodies, err := m.cfg.Records.All(ctx)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, body := range bodies {
		r, err := instancestate.Decode(body)
		if err != nil {
			return nil, err
		}
		w := workspaces[r.Status.Workspace]
		if w != nil && w.Epoch() != r.Epoch {
			w = nil
		}
		x, err := m.add(r, w)
		if err != nil {
			return nil, err
		}
		x.saved.Store(true)
		x.publish(nil, r)
		all = append(all, x)
	}
	return all, os.MkdirAll(m.cfg.Dir, 0o700)
}

// recover returns what continues the run. Nothing else uses the instance yet.
func (r *Run) recover(ctx context.Context, hasFiles bool) func() {
	x, m, record := r.Instance, r.Instance.m, r.Instance.Record()
	if started := record.Status.Started; started != nil {
		if trouble := m.cfg.Health.UnsettledSince(started.AsTime()); trouble != "" {
			x.Note(instancestate.Fault{Cause: ending.HostDisk, Detail: trouble})
		}
	}
	markOutage(x)
	found := instancestate.Recovered{Tier: m.cfg.Tier, ProxyOnly: m.proxyOnly(record)}
	if record.MayHaveSupervisor() {
		found.Supervisor, found.Exited.Exit = r.sandbox.Attach(ctx)
	}
	noteReadsUntil(x, found.Exited.Exit)
	if !hasFiles {
		found.Exited = instancestate.Exited{Exit: supervisor.Exit{Kind: supervisor.KindLost}, FilesLost: true}
	}
	if id := record.Main.Execution; id != "" {
		_, err := m.cfg.Journal.Execution(ctx, id)
		found.MainSubmitted = !errors.Is(err, journal.ErrNotFound)
	}
	s, _ := x.step(found) // no state refuses it
	r.endedUnseen = slices.Contains(s.effects, instancestate.Finish)
	if !slices.Contains(s.effects, instancestate.Boot) {
		r.counted.inherited = true
		r.rejoinWorkspace()
	}
	if slices.Contains(s.effects, instancestate.Watch) {
		x.busy <- struct{}{} // until adopt has corrected the supervisor
	}
	return func() { _ = x.perform(m.tasks.ctx, s) } // these effects return no error
}

// adopt continues with the supervisor of an earlier daemon, and returns when the run has ended.
func (r *Run) adopt() {
	x, ctx := r.Instance, r.Instance.m.tasks.ctx
	err := r.sandbox.AwaitStart(ctx)
	if err == nil {
		r.openHostPorts(true)
	}
	// That daemon may have died in a snapshot, or before it saved a pause or a resume.
	switch {
	case err != nil:
	case x.Record().Is(skerryv1.InstancePaused):
		_ = r.sandbox.Pause(ctx) // it may be stopping
	default:
		err = r.sandbox.Resume(ctx)
	}
	if err == nil && x.Record().Launch.Relinked { // or before the supervisor had a new network
		_ = r.relink(ctx) // it logs a failure
	}
	<-x.busy
	if err == nil {
		x.Note(instancestate.Accepting{})
	}
	r.watch()
}

// removeOrphans takes the directories of instances and groups that a crash kept from being recorded.
func (m *Manager) removeOrphans(orphans []os.DirEntry) {
	for _, e := range orphans {
		dir := m.dir(e.Name(), "")
		if err := m.cfg.Roots.Remove(m.tasks.ctx, dir, layer.Root{}); err != nil && !m.tasks.closed() {
			m.cfg.Log.Warn("directory of an unknown instance not removed", "dir", dir, "err", err)
		}
	}
}
