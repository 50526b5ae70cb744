package instances

import (
	"cmp"
	"context"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Resume is a request to continue a paused instance, to start a stopped one, or to start a held main process.
type Resume struct {
	// Timeout is 0 for the current or the original one.
	Timeout time.Duration
	// FilesOnly needs HoldMain.
	HoldMain, FilesOnly bool
	// Key, if it is the instance's latest, makes the request do nothing.
	Key string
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
	var ending *run
	var repeated, release bool
	var restricted error
	x.update(func() {
		restricted = checkNotFilesOnly(x)
		repeated, release = q.Key != "" && q.Key == x.ResumeKey, x.Main.Held && !q.HoldMain
		if x.run != nil && x.run.stopping() {
			ending = x.run
		}
	})
	switch {
	case repeated:
		return nil
	case q.NotKnown != nil:
		return q.NotKnown
	case restricted != nil && !q.FilesOnly:
		return restricted
	case release && q.NotAllowed != nil:
		return q.NotAllowed
	}
	if err := x.awaitEnd(ctx, ending); err != nil {
		return err
	}
	x.update(Copies{x}.release)
	if release {
		if _, err := x.Await(ctx, startWait); err != nil {
			return err
		}
	}
	switch state := x.Status().State; {
	case state == skerryv1.InstanceStopped:
		return q.restart(ctx, x)
	case state == skerryv1.InstanceStarting && !release, q.FilesOnly:
		return q.saveKey(ctx, x)
	}
	return q.proceed(ctx, x, release)
}

// checkNotFilesOnly needs the Manager's lock.
func checkNotFilesOnly(x *Instance) error {
	if x.run == nil || !x.Main.FilesOnly {
		return nil
	}
	return problem.New(connect.CodeFailedPrecondition, problem.InstanceNotRunning, "stop it, and then resume it", "instance %s runs only for file calls", x.id)
}

// proceed is for an instance that is running or paused.
func (q Resume) proceed(ctx context.Context, x *Instance, release bool) error {
	h, paused, err := x.active()
	if err == nil {
		err = x.explain(h.Resume(context.WithoutCancel(ctx)))
	}
	if err == nil && (paused || !release) {
		err = x.setState(ctx, skerryv1.InstanceRunning)
		health{x}.sync()
	}
	if err == nil && q.Timeout != 0 {
		err = x.Renew(ctx, q.Timeout)
	}
	switch {
	case err != nil:
		return err
	case release:
		return q.release(ctx, x)
	}
	return q.saveKey(ctx, x)
}

func (q Resume) saveKey(ctx context.Context, x *Instance) error {
	if q.Key == "" {
		return nil
	}
	x.update(func() { x.ResumeKey = q.Key })
	return x.save(ctx)
}

// release records the key together with the main process's id. The instance is then starting again.
func (q Resume) release(ctx context.Context, x *Instance) error {
	r, _, err := x.running(ctx)
	if err != nil {
		return err
	}
	r.serving.Lock()
	defer r.serving.Unlock()
	var before record
	x.update(func() {
		if r.alive.Err() != nil {
			err = x.notRunning()
			return
		}
		before = x.record
		x.Main.Held, x.Main.Released, x.ResumeKey = false, time.Now(), cmp.Or(q.Key, x.ResumeKey)
		x.status.State = skerryv1.InstanceStarting
		r.markStarted()
		r.started = make(chan struct{})
		mainProcess{x}.reserve()
		health{x}.begin()
	})
	if err != nil {
		return err
	}
	err = x.save(ctx)
	x.update(func() {
		if err != nil {
			x.Main, x.ResumeKey, x.status.Health = before.Main, before.ResumeKey, nil
		}
		x.m.spawn(r.serve)
	})
	return err
}

// restart works on a full disk as long as the host allows, so that the agent can delete files.
func (q Resume) restart(ctx context.Context, x *Instance) (err error) {
	if err := cmp.Or(q.NotAllowed, x.m.cfg.Executions.Refusal(), membership{x}.checkResume()); err != nil {
		return err
	}
	x.exported = ""
	x.m.cfg.Images.Release(x.id + exportSuffix)
	x.update(func() {
		if x.Deleting {
			err = missing()
		} else if err = x.m.checkCapacity(x.Launch.Resources.Family); err == nil {
			x.Main.Held, x.Main.FilesOnly, x.ResumeKey = q.HoldMain, q.FilesOnly, cmp.Or(q.Key, x.ResumeKey)
			x.begin(cmp.Or(q.Timeout, time.Duration(x.status.Spec.TimeoutS)*time.Second))
		}
	})
	return cmp.Or(err, ctx.Err())
}
