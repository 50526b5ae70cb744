package instances

import (
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/sandbox/supervisor"
)

// What a starting instance waits for.
const (
	pullingDetail     = "pulling and unpacking the image"
	clientFilesDetail = "waiting for its client's files"
	workspaceDetail   = "waiting for the workspace"
)

// boot starts the sandbox, and returns when the run has ended.
func (r *Run) boot() {
	x, began := r.Instance, time.Now()
	if err := r.start(r.ctx); err != nil {
		exit := supervisor.Exit{Kind: supervisor.KindStartFailed, Detail: r.StartProblem(err)}
		x.Note(instancestate.Exited{Exit: exit, FilesLost: errors.Is(err, instancestate.ErrFilesLost)})
		return
	}
	if r.sandbox.AwaitStart(x.m.tasks.ctx) == nil {
		r.openHostPorts(false)
		x.m.metrics.starts.Observe(time.Since(began).Seconds())
		x.Note(instancestate.Accepting{})
	}
	r.watch()
}

// start prepares the instance's files and starts its supervisor.
func (r *Run) start(ctx context.Context) error {
	x := r.Instance
	prepare := x.reopen
	if !x.Record().Created {
		prepare = x.create
	}
	for _, step := range []func(context.Context) error{r.findWorkspace, prepare, r.awaitCopies, r.enterWorkspace, r.repairImage, r.acquireChips} {
		if err := step(ctx); err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	x.Note(instancestate.Launching{Execution: x.m.cfg.IDs.Next(ids.Execution), WritesCopies: x.mounts.WritesCopies()})
	first := x.Record().FirstRun
	checkUser := first && x.Record().Status.Spec.User != "" // later, root must be able to repair /etc/passwd
	spawning := instancestate.Spawning{First: first, Unenforced: x.m.cfg.Cgroups.Unenforced(x.Record().Status)}
	return r.sandbox.Start(ctx, checkUser, func() error { return x.Apply(ctx, spawning) })
}

// create makes the writable layer and the volumes, after pulling the image if necessary.
func (x *Instance) create(ctx context.Context) error {
	m, r := x.m, x.Record()
	if r.Status.Spec.Image != "" {
		x.Note(instancestate.Waiting{Detail: pullingDetail})
	}
	plan, err := m.cfg.Roots.Plan(ctx, r, x.Workspace(), m.dir(x.id, "layer"))
	if err != nil {
		return err
	}
	if err := x.mounts.Create(ctx); err != nil {
		return err
	}
	if r.Group != "" {
		if err := os.MkdirAll(m.groups.NetDir(r.Group), 0o700); err != nil {
			return err
		}
	}
	x.Note(plan)
	copied, err := m.cfg.Roots.Create(ctx, x.Record())
	if err != nil {
		return err
	}
	x.Note(instancestate.LayerCreated{Copied: copied})
	m.layers.Created(x.id)
	return nil
}

// reopen checks that the layer of an earlier run is usable, and finds its image again.
func (x *Instance) reopen(ctx context.Context) error {
	root, err := x.m.cfg.Roots.Reopen(ctx, x.Record())
	if err != nil {
		return err
	}
	return x.Apply(ctx, instancestate.Reopened{Root: root})
}

// awaitCopies returns when the client has filled the copies of its files.
func (r *Run) awaitCopies(ctx context.Context) error {
	x := r.Instance
	for x.Record().Copies.Held && ctx.Err() == nil {
		x.Note(instancestate.Waiting{Detail: clientFilesDetail})
		limited, cancel := context.WithTimeout(ctx, x.Record().Launch.Timeout)
		filled := x.Until(limited, func(r *instancestate.Record) bool { return !r.Copies.Held })
		cancel()
		if filled == nil && ctx.Err() == nil && !x.Record().Copies.InUse() {
			return &live.RefusedError{Detail: instancestate.TimeoutPassed}
		}
	}
	return ctx.Err()
}

// StartProblem is what an agent learns of a start that failed. It marks the instance if that is the cluster's fault.
func (r *Run) StartProblem(err error) string {
	detail := r.describe(err)
	if errors.Is(err, instancestate.ErrFilesLost) || r.ctx.Err() != nil {
		return detail
	}
	return r.blame(live.CauseOf(err), detail)
}

// describe hides errors that may name host paths.
func (r *Run) describe(err error) string {
	x := r.Instance
	if p, ok := errors.AsType[*problem.Error](err); ok {
		return strings.TrimSuffix(p.Message+"; "+p.Remedy, "; ")
	}
	if refused, ok := errors.AsType[*live.RefusedError](err); ok {
		return refused.Detail
	}
	switch {
	case errors.Is(err, instancestate.ErrFilesLost):
		return err.Error()
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return "the runner's disk is full; delete instances or images, or use another runner"
	case r.ctx.Err() == nil:
		x.m.cfg.Log.Error("instance not started", "instance", x.id, "err", err)
	}
	return "the runner could not start it; its log has the cause"
}
