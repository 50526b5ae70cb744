package instances_test

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/internal/linux/layer"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/disk/diskuse"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/runnerd/internal/instance/healthcheck"
	"skerry.internal/runnerd/internal/instance/hostports"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/internal/instance/volumes"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/upkeep"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

type records struct{ h *host }

func (s records) Put(_ context.Context, id string, body []byte) (err error) {
	crash := s.h.change(func() {
		if s.h.diskFull {
			err = syscall.ENOSPC
		} else {
			s.h.records[id] = body
		}
	})
	return cmp.Or(crash, err)
}

func (s records) Delete(_ context.Context, id string) error {
	return s.h.change(func() { delete(s.h.records, id) })
}

func (s records) All(context.Context) (all [][]byte, _ error) {
	for _, id := range slices.Sorted(maps.Keys(s.h.records)) {
		all = append(all, s.h.records[id])
	}
	return all, nil
}

func (s records) Execution(_ context.Context, id string) (_ *skerryv1.Execution, err error) {
	s.h.locked(func() {
		if !slices.Contains(s.h.mains, id) {
			err = journal.ErrNotFound
		}
	})
	return nil, err
}

type engine struct{ h *host }

func (e engine) Submit(_ context.Context, x *instances.Instance) error {
	return e.h.change(func() {
		id := x.Record().Main.Execution
		if id == "" || slices.Contains(e.h.mains, id) || !bytes.Contains(e.h.records[x.ID()], []byte(id)) {
			e.h.t.Errorf("main process %q was submitted twice, or before its id was saved", id)
		}
		e.h.mains = append(e.h.mains, id)
	})
}

func (engine) AwaitExec(context.Context, string) (bool, *skerryv1.Execution) { return true, nil }

func (e engine) Check(ctx context.Context, _ *instances.Run, _ *healthcheck.Check) (r healthcheck.Result, _ error) {
	pause.For(ctx, time.Second)
	e.h.locked(func() { r.Code = e.h.check })
	return r, nil
}

type box struct {
	h    *host
	x    *instances.Instance
	p    *process
	stop *supervisor.Exit
}

func (b *box) Start(_ context.Context, checkUser bool, record func() error) error {
	h, r := b.h, b.x.Record()
	b.h.change(func() {
		if h.supervisors[b.x.ID()].runs() {
			h.t.Error("an instance got a second supervisor")
		}
		delete(h.supervisors, b.x.ID())
		os.Mkdir(r.Launch.Instance.Dir, 0o700)
	})
	if err := record(); err != nil {
		return err
	}
	return h.change(func() {
		p := &process{pid: h.changes, done: make(chan struct{})}
		p.deadline = time.AfterFunc(r.Launch.Timeout+r.Margin(), func() {
			h.locked(func() { p.end(supervisor.Exit{Kind: supervisor.KindTimedOut}) })
		})
		b.p, h.supervisors[b.x.ID()] = p, p
		if b.stop != nil {
			p.end(*b.stop)
		}
		if checkUser && r.Status.Spec.User == "unknown" {
			p.end(supervisor.Exit{Kind: supervisor.KindStartFailed, Detail: "no such user"})
		}
	})
}

func (b *box) Attach(context.Context) (supervisor.State, supervisor.Exit) {
	b.h.mu.Lock()
	defer b.h.mu.Unlock()
	b.p = b.h.supervisors[b.x.ID()]
	lost := supervisor.Exit{Kind: supervisor.KindLost, Cause: exitcause.HostRestarted}
	switch _, err := os.Stat(b.x.Record().Launch.Instance.Dir); {
	case err != nil:
		return "", lost
	case b.p == nil:
		return supervisor.StateNeverStarted, lost
	case b.p.runs():
		return supervisor.StateRunning, supervisor.Exit{}
	}
	return supervisor.StateExited, *b.p.exit
}

func (b *box) Wait(ctx context.Context) (supervisor.Exit, bool) {
	select {
	case <-b.p.done:
		return *b.p.exit, true
	case <-ctx.Done():
		return supervisor.Exit{}, false
	}
}

func (b *box) Stop(_ context.Context, stop supervised.Stop) {
	b.h.change(func() {
		b.stop = &supervisor.Exit{Kind: supervisor.KindCancelled, CancelReason: stop.Reason}
		b.p.end(*b.stop)
	})
}

func (b *box) Renew(_ context.Context, d time.Duration) error {
	return b.h.change(func() { b.p.deadline.Reset(d) })
}

func (b *box) Pause(context.Context) error    { return b.h.change(func() { b.p.frozen = true }) }
func (b *box) Resume(context.Context) error   { return b.h.change(func() { b.p.frozen = false }) }
func (b *box) Init(context.Context) int       { return b.p.pid }
func (*box) AwaitStart(context.Context) error { return nil }
func (*box) Handle() supervisor.Instance      { return supervisor.Instance{} }
func (*box) Release()                         {}

type roots struct{ h *host }

// Plan takes a minute to pull the image "slow".
func (roots) Plan(ctx context.Context, r *instancestate.Record, _ *workspace.Workspace, _ string) (instancestate.Planned, error) {
	p := instancestate.Planned{Instance: r.Launch.Instance}
	if r.Status.Spec.Image == "slow" && !pause.For(ctx, time.Minute) {
		return p, ctx.Err()
	}
	err := p.MergeImage(r.Status.Spec, &skerryv1.ImageConfig{Cmd: []string{"serve"}})
	return p, err
}

func (s roots) Create(_ context.Context, r *instancestate.Record) (instancestate.Size, error) {
	return instancestate.Size{}, s.h.change(func() {
		if s.h.files[r.Status.Id] > 0 {
			s.h.t.Error("a layer with files was created again")
		}
		os.MkdirAll(filepath.Dir(r.Launch.Instance.Dir), 0o700)
	})
}

func (s roots) Reopen(ctx context.Context, r *instancestate.Record) (layer.Root, error) {
	if r.Status.Spec.Image == "slow" && !pause.For(ctx, time.Minute) {
		return layer.Root{}, ctx.Err()
	}
	if !s.Recover(ctx, r) {
		return layer.Root{}, instancestate.ErrFilesLost
	}
	return r.Root(), nil
}

func (roots) Recover(_ context.Context, r *instancestate.Record) bool {
	_, err := os.Stat(filepath.Dir(r.Launch.Instance.Dir))
	return err == nil
}

func (s roots) Remove(ctx context.Context, dir string, _ layer.Root) error {
	return dirs{h: s.h}.Remove(ctx, dir)
}

type dirs struct {
	volumes.Dirs
	h *host
}

func (d dirs) Create(_ context.Context, dir string) error {
	return d.h.change(func() { os.MkdirAll(dir, 0o700) })
}

func (d dirs) Usage(_ context.Context, dir string) (size layer.Size, _ error) {
	d.h.locked(func() { size.Bytes = d.h.files[filepath.Base(dir)] })
	return size, nil
}

func (d dirs) Remove(_ context.Context, dir string) error {
	return d.h.change(func() {
		if d.h.supervisors[filepath.Base(dir)].runs() {
			d.h.t.Error("the files of a running instance were removed")
		}
		delete(d.h.files, filepath.Base(dir))
		os.RemoveAll(dir)
	})
}

// disk has 500 MiB, and the runner keeps 300 MiB free.
type disk struct {
	diskuse.Space
	h *host
}

func (d disk) Free() instancestate.Size {
	free := int64(500 * mib)
	d.h.locked(func() {
		for _, size := range d.h.files {
			free -= size
		}
	})
	return instancestate.Size{Bytes: free}
}

func (d disk) Limits(context.Context) ([]upkeep.Limit, error) {
	return []upkeep.Limit{{Left: d.Free().Bytes - 300*mib, Reserve: 300 * mib}}, nil
}

func (d disk) Walk(_ context.Context, r *instancestate.Record, _ int) (size instancestate.Size, _ error) {
	d.h.locked(func() {
		d.h.walks++
		size.Bytes = d.h.files[r.Status.Id]
	})
	return size, nil
}

func (d disk) Activity() func(int) time.Duration {
	cpu, takes := map[int]time.Duration{}, time.Duration(0)
	defer func() { time.Sleep(takes) }() // on the virtual clock
	d.h.locked(func() {
		d.h.scans++
		takes = d.h.scanTime
		for _, p := range d.h.supervisors {
			cpu[p.pid] = p.cpu
		}
	})
	return func(init int) time.Duration { return cpu[init] }
}

type images struct{ instances.Images }

func (images) Release(string)                           {}
func (images) StoredBytes() map[string]uint64           { return nil }
func (images) AdmitImage(context.Context, string) error { return nil }

func (images) Finish(context.Context, string) error { return nil }

func (images) Commit(context.Context, string, string, layer.Root, string, *skerryv1.ImageConfig) (*skerryv1.Image, error) {
	return &skerryv1.Image{}, nil
}

type launcher struct{ instances.Launcher }

func (launcher) ProxyOnly() string { return "" }

func (*box) HostPorts() hostports.Supervisor { return noHostPorts{} }

type noHostPorts struct{ hostports.Supervisor }

func (noHostPorts) List(context.Context) ([]netip.AddrPort, error) { return nil, nil }
