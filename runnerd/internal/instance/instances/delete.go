package instances

import (
	"context"
	"errors"
	"slices"

	"skerry.internal/runnerd/internal/instance/instancestate"
)

// Delete stops the instance and removes its files. It needs no free space, and continues if ctx ends.
func (x *Instance) Delete(ctx context.Context) error {
	var failure error
	done := make(chan struct{})
	x.m.tasks.spawn(func() {
		defer close(done)
		failure = x.remove()
	})
	if err := x.m.tasks.await(ctx, done); err != nil {
		return err
	}
	return failure
}

// discard is Delete for the Manager's own goroutines.
func (x *Instance) discard() {
	if err := x.remove(); err != nil && !x.m.tasks.closed() {
		x.m.cfg.Log.Error("instance not removed", "instance", x.id, "err", err)
	}
}

// remove can be repeated after a failure or a crash.
func (x *Instance) remove() error {
	m, ctx := x.m, x.m.tasks.ctx
	if err := x.end(ctx, instancestate.Delete{}); err != nil {
		return err
	}
	unlock, err := x.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if x.removed.Load() { // an imported instance may have the directory now
		return nil
	}
	_ = x.save(ctx) // the disk may be full
	r := x.Record()
	if err := m.cfg.Roots.Remove(ctx, m.dir(x.id, ""), r.Root()); err != nil {
		return err
	}
	x.mounts.Measure(ctx) // no other instance may mount them
	if err := m.leaveGroup(ctx, r); err != nil {
		return err
	}
	m.cfg.Images.Release(x.id)
	m.cfg.Images.Release(x.id + exportSuffix)
	return x.forget(ctx)
}

// forget deletes the record of an instance that has no files any more.
func (x *Instance) forget(ctx context.Context) error {
	m := x.m
	if err := m.History.Retire(x.id); err != nil {
		m.cfg.Log.WarnContext(ctx, "record of a deleted instance is only in memory", "instance", x.id, "err", err)
	}
	x.saving.Lock()
	err := m.cfg.Records.Delete(ctx, x.id)
	x.removed.Store(err == nil)
	x.saving.Unlock()
	if err != nil {
		return err
	}
	x.mounts.Detach()
	m.layers.Remove(x.id)
	m.HostPorts.Forget(x.id)
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.byID, x.id)
	m.live.remove(x)
	if key := keyOf(x.Record()); m.byKey[key] == x {
		delete(m.byKey, key)
	}
	return nil
}

// Erase deletes all instances and named volumes of an agent.
func (m *Manager) Erase(ctx context.Context, agent string) (err error) {
	for _, x := range m.where(func(r *instancestate.Record) bool { return r.Status.Agent == agent }) {
		err = errors.Join(err, x.Delete(ctx))
	}
	if err != nil {
		return err
	}
	if err := m.History.Erase(agent); err != nil {
		m.cfg.Log.WarnContext(ctx, "records of deleted instances are only in memory", "err", err)
	}
	return m.volumes.Erase(ctx, agent)
}

// DeleteVolume first waits for the instances that mount the named volume and are being deleted.
func (m *Manager) DeleteVolume(ctx context.Context, agent, name string) error {
	for _, x := range m.where(func(r *instancestate.Record) bool {
		return r.Deleting && r.Status.Agent == agent && slices.Contains(r.Named, name)
	}) {
		if err := x.Delete(ctx); err != nil {
			return err
		}
	}
	return m.volumes.Delete(agent, name)
}
