package launch

import (
	"cmp"
	"context"
	"errors"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

// Launcher runs the hooks. It implements execution.Launcher.
type Launcher struct {
	cfg   Config
	hooks []listedHook
	ends  *ends
}

// New returns a Launcher, which the caller closes.
func New(cfg Config) *Launcher {
	return &Launcher{cfg: cfg, hooks: hooks(cfg), ends: newEnds(cfg.Host.End, cfg.Log)}
}

// Close leaves all sandboxes running.
func (l *Launcher) Close() { l.ends.close() }

// Tier implements execution.Launcher.
func (l *Launcher) Tier() string { return string(l.cfg.Host.Report().Tier) }

// Backend implements execution.Launcher.
func (l *Launcher) Backend() string { return l.cfg.Host.Backend() }

// Acquire implements execution.Launcher.
func (l *Launcher) Acquire(ctx context.Context, record *skerryv1.Execution, launch execution.Launch) (err error) {
	for _, h := range l.planOf(record.GetId(), launch).hooks {
		if h.acquire != nil && err == nil {
			err = h.acquire(ctx, record, launch)
		}
	}
	return err
}

// WaitingFor implements execution.Launcher.
func (l *Launcher) WaitingFor(id string) (what string) {
	for _, h := range l.hooks {
		if h.waitingFor != nil && what == "" {
			what = h.waitingFor(id)
		}
	}
	return what
}

// WaitsForDevices reports whether Acquire waits in the broker's queue.
func (l *Launcher) WaitsForDevices(id string) bool {
	return l.cfg.Devices != nil && l.cfg.Devices.WaitingFor(id) != ""
}

// DevicePosition implements live.DeviceQueue.
func (l *Launcher) DevicePosition(id string) int {
	if l.cfg.Devices == nil {
		return 0
	}
	outlook, waits := l.cfg.Devices.Outlook(id)
	if !waits {
		return 0
	}
	return outlook.Ahead + 1
}

// Held implements execution.Launcher.
func (l *Launcher) Held(id string) []*skerryv1.DeviceUse {
	if l.cfg.Devices == nil {
		return nil
	}
	return l.cfg.Devices.Held(id)
}

func (l *Launcher) request(id string, w *workspace.Workspace, launch execution.Launch) *request {
	p := l.planOf(id, launch)
	launch.Direct = l.direct(launch, p)
	r := &request{Launch: launch, id: id, plan: p, settings: l.cfg.Settings().with(launch.Settings), dir: l.cfg.ExecutionDir(id), workspace: w}
	if w != nil {
		uid, gid := w.Owner()
		r.files, r.agent, r.owner = w.Tree(), user{w.UID, w.GID}, user{uid, gid}
	} else if p.ownSandbox {
		r.agent, r.owner = instanceUsers(launch.Instance, l.cfg.Accounts[launch.Attachments.Project])
	}
	return r
}

// Spec implements execution.Launcher.
func (l *Launcher) Spec(ctx context.Context, id string, w *workspace.Workspace, launch execution.Launch) (spec supervisor.Spec, err error) {
	r := l.request(id, w, launch)
	if err := l.checkHomeTerms(launch.Visit); err != nil { // after the request has read the settings
		return spec, err
	}
	if r.plan.ownSandbox {
		spec, err = l.command(ctx, r)
	}
	spec.Timeout, spec.Grace, spec.Log = launch.Timeout, r.settings.Grace, r.settings.Log
	spec.Log.WaitForReader = launch.WaitForReader
	if w != nil && r.plan.ownSandbox {
		spec.Quota = w.WatchedQuota()
	}
	if launch.KillOnExit {
		spec.Drain = 1 // 0 would select the default
	}
	if limit := r.plan.maxGrace; limit > 0 {
		spec.Grace = min(cmp.Or(spec.Grace, limit), limit)
	}
	spec.Grace = cmp.Or(r.plan.grace, spec.Grace)
	if launch.Grace > 0 {
		spec.Grace, spec.MainFirst = launch.Grace, true
	}
	return spec, err
}

func (l *Launcher) command(ctx context.Context, r *request) (spec supervisor.Spec, err error) {
	for _, h := range r.plan.hooks {
		if h.prepare != nil {
			if err := h.prepare(ctx, r); err != nil {
				return spec, refusal(err)
			}
		}
	}
	if err := l.await(ctx, r); err != nil {
		return spec, err
	}
	p, err := l.apply(r)
	for _, h := range r.plan.hooks {
		if h.complete != nil && err == nil {
			err = h.complete(ctx, r, &p)
		}
	}
	if err == nil {
		spec, err = l.cfg.Host.Command(r.id, p)
	}
	if spec.Parts != nil {
		spec.Parts.Private = p.Egress
	}
	return spec, refusal(err)
}

// refusal converts the sandbox's errors that an agent can act on.
func refusal(err error) error {
	if errors.Is(err, supervisor.ErrJoinEnded) {
		return refuse("%v", supervisor.ErrJoinEnded)
	}
	if p, ok := errors.AsType[*sandbox.PolicyError](err); ok && (p.Field == "Volumes" || p.Field == "Home" || p.Field == "Network") {
		return refuse("%s", p.Problem)
	}
	return err
}

func (l *Launcher) await(ctx context.Context, r *request) (err error) {
	for _, h := range r.plan.hooks {
		if h.await != nil && err == nil {
			err = h.await(ctx, r)
		}
	}
	return err
}

func (l *Launcher) apply(r *request) (p sandbox.Policy, err error) {
	p = r.policy()
	for _, h := range r.plan.hooks {
		if h.apply != nil && err == nil {
			err = h.apply(r, &p)
		}
	}
	return p, err
}

// Begin implements execution.Launcher.
func (l *Launcher) Begin(ctx context.Context, id string, w *workspace.Workspace, launch execution.Launch, h *supervisor.Handle, found bool) error {
	l.serveNetwork(id, launch, h)
	if !h.Connects() || found && h.Begun() {
		return nil
	}
	return l.begin(ctx, l.request(id, w, launch), h, found)
}

func (l *Launcher) begin(ctx context.Context, r *request, h *supervisor.Handle, found bool) error {
	if err := l.await(ctx, r); err != nil {
		return err // the supervisor keeps waiting, for the next daemon
	}
	p, err := l.apply(r)
	switch {
	case err != nil:
		_, aborted := h.Abort(ctx, err.Error())
		return errors.Join(err, aborted)
	case found:
		return l.cfg.Host.Resume(ctx, r.id, h, p)
	}
	return l.cfg.Host.Begin(ctx, r.id, h, p)
}

// Resume implements execution.Launcher.
func (l *Launcher) Resume(id string, w *workspace.Workspace, launch execution.Launch) error {
	return l.resume(l.request(id, w, launch))
}

func (l *Launcher) resume(r *request) (err error) {
	for _, h := range r.plan.hooks {
		if h.resume != nil && r.plan.ownSandbox {
			err = errors.Join(err, h.resume(r))
		}
	}
	return err
}

// Release implements execution.Launcher.
func (l *Launcher) Release(id string) {
	l.release(id)
	if l.Backend() != sandbox.Bubblewrap {
		l.ends.add(id)
	}
}

// Withdraw implements execution.RankLauncher.
func (l *Launcher) Withdraw(id string) { l.release(id) }

func (l *Launcher) release(id string) {
	for _, h := range l.hooks {
		if h.release != nil {
			h.release(id)
		}
	}
}

// Sweep removes what a killed daemon left of sandboxes that are not live. It removes
// containers in the background, so that a runtime that hangs blocks no other work.
func (l *Launcher) Sweep(live func(id string) bool) (err error) {
	l.ends.until("sandboxes of ended executions not removed", func() error { return l.cfg.Host.Sweep(l.ends.ctx, live) })
	for _, h := range l.hooks {
		if h.sweep != nil {
			err = errors.Join(err, h.sweep(live))
		}
	}
	return err
}
