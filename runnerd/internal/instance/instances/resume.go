package instances

import (
	"cmp"
	"context"
	"time"

	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// Resume is a request to continue a paused instance, to start a stopped one, or to start a held main process.
type Resume struct {
	// Timeout is 0 for the current or the original one.
	Timeout time.Duration
	// FilesOnly needs HoldMain.
	HoldMain, FilesOnly bool
	// Key, if it is the instance's latest, makes the request do nothing.
	Key string
	// Waited is how long it has waited for capacity.
	Waited time.Duration
	// LeaseToken, if set, takes over the grant of leases.
	LeaseToken string
	// NotKnown, if set, refuses all but such a repetition. NotAllowed refuses to start the instance or its main process.
	NotKnown, NotAllowed error
}

// Apply may return while the instance is starting.
func (q Resume) Apply(ctx context.Context, x *Instance) error {
	unlock, err := x.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	r, run := x.current()
	release := r.Main.Held && !q.HoldMain
	switch restricted := r.CheckNotFilesOnly(); {
	case q.Key != "" && q.Key == r.ResumeKey:
		return nil
	case q.NotKnown != nil:
		return q.NotKnown
	case restricted != nil && !q.FilesOnly:
		return restricted
	case release && q.NotAllowed != nil:
		return q.NotAllowed
	}
	if q.LeaseToken != "" && q.NotAllowed == nil {
		if err := x.Apply(ctx, instancestate.Grant{Token: q.LeaseToken}); err != nil {
			return err
		}
	}
	if !r.Continues() {
		if err := run.awaitEnd(ctx); err != nil {
			return err
		}
	}
	x.Note(instancestate.CopiesFilled{})
	if release {
		if _, err := x.Await(ctx, StartWait); err != nil {
			return err
		}
	}
	switch r := x.Record(); {
	case r.Is(skerryv1.InstanceStopped):
		if err := q.restart(ctx, x); err != nil {
			return err
		}
		_ = x.save(ctx) // the caller may get a response before the start's own save, which reports a failure
		return nil
	case r.Is(skerryv1.InstanceStarting) && !release, q.FilesOnly:
		return x.Apply(ctx, instancestate.KeyUsed{Key: q.Key})
	}
	return q.proceed(ctx, x, release)
}

// proceed is for an instance that is running or paused.
func (q Resume) proceed(ctx context.Context, x *Instance, release bool) error {
	if err := x.Apply(ctx, instancestate.Thaw{}); err != nil {
		return err
	}
	before := x.Record()
	if before.Is(skerryv1.InstancePaused) || !release {
		if err := x.Apply(ctx, instancestate.Resumed{}); err != nil {
			return err
		}
	}
	if q.Timeout != 0 {
		if err := x.Renew(ctx, q.Timeout); err != nil {
			return err
		}
	}
	if !release {
		return x.Apply(ctx, instancestate.KeyUsed{Key: q.Key})
	}
	err := x.Apply(ctx, instancestate.ReleaseMain{Execution: x.m.cfg.IDs.Next(ids.Execution), Key: q.Key})
	x.Note(instancestate.ReleaseDone{Saved: err == nil, PreviousKey: before.ResumeKey})
	return err
}

// restart works on a full disk as long as the host allows, so that the agent can delete files.
func (q Resume) restart(ctx context.Context, x *Instance) error {
	m, r := x.m, x.Record()
	if err := cmp.Or(q.NotAllowed, m.cfg.Executions.Refusal()); err != nil {
		return err
	}
	if err := m.checkRejoin(r.Status); err != nil {
		return err
	}
	x.exported = ""
	m.cfg.Images.Release(x.id + exportSuffix)
	restart := instancestate.Restart{Tier: m.cfg.Tier, ProxyOnly: m.proxyOnly(r), Timeout: q.Timeout, HoldMain: q.HoldMain, FilesOnly: q.FilesOnly, Key: q.Key}
	room := m.cfg.room()
	if q.FilesOnly { // it runs no process
		room.Memory = 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.checkCapacity(room, r, q.Waited); err != nil {
		return err
	}
	return x.Apply(ctx, restart)
}
