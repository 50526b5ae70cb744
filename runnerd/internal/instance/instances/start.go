package instances

import (
	"bytes"
	"context"
	"path/filepath"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/groupspec"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// Request is a validated request for an instance.
type Request struct {
	// Status has the agent, the runner, the spec and the idempotency key. Hash identifies the request.
	Status *skerryv1.Instance
	Hash   []byte
	// Launch has the variables, network, mounts and timeout. Its Resources become limits.
	Launch    live.Launch
	Workspace *workspace.Workspace
	DiskLimit int64
	Main      instancestate.Main
	Group     groupspec.Parsed
	// HoldMounts delays the sandbox until a Resume.
	HoldMounts bool
	Profile    supervisor.Profile
	Waited     instancerecord.Waits
	LeaseToken string
	// Chips is nil unless the instance holds some. RunnerChips is then how many the runner has.
	Chips       *live.Devices
	RunnerChips int
	// ExpectsChips is set if it was placed for commands with chips, by a token that may lease them.
	ExpectsChips bool
}

// Known returns the instance that an earlier request with this key started, or nil.
func (m *Manager) Known(agent, key string, hash []byte) (*Instance, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.known(agent, key, hash)
}

func (m *Manager) known(agent, key string, hash []byte) (*Instance, error) {
	x := m.byKey[agentKey{agent, key}]
	if x == nil || x.Record().Deleting {
		return nil, nil
	}
	if bytes.Equal(x.Record().Request, hash) {
		return x, nil
	}
	e := problem.New(connect.CodeAlreadyExists, problem.IdempotencyMismatch, "use a new key for a new request", "was already used with a different request")
	e.Field = "idempotencyKey"
	return nil, e
}

func keyOf(r *instancestate.Record) agentKey {
	return agentKey{r.Status.Agent, r.Status.IdempotencyKey}
}

// claimKey leaves a key to the instance that has it. It needs mu.
func (m *Manager) claimKey(x *Instance) {
	key := keyOf(x.Record())
	if holder := m.byKey[key]; key.key != "" && (holder == nil || holder.Record().Deleting) {
		m.byKey[key] = x
	}
}

// Start begins to start an instance. Await makes it durable.
func (m *Manager) Start(ctx context.Context, req Request) (*Instance, error) {
	status := req.Status
	if err := m.checkGroups(status.Spec); err != nil {
		return nil, err
	}
	if err := m.cfg.Health.Admit(ctx); err != nil {
		return nil, err
	}
	if err := m.cfg.Admit(ctx, req.Workspace, status.Agent); err != nil {
		return nil, err
	}
	status.Id, status.Created = m.cfg.IDs.Next(ids.Instance), timestamppb.Now()
	r, err := m.newRecord(ctx, req)
	if err != nil {
		return nil, err
	}
	if req.Waited.OnlyCheck {
		return nil, refuseWaiting(m, req, r)
	}
	start := instancestate.Start{Tier: m.cfg.Tier, ProxyOnly: m.proxyOnly(r), Waited: req.Waited}
	room := m.cfg.room()
	m.mu.Lock()
	defer m.mu.Unlock()
	if x, err := m.known(status.Agent, status.IdempotencyKey, req.Hash); x != nil || err != nil {
		return x, err
	}
	if err := checkPilotChips(m, req); err != nil {
		return nil, err
	}
	if err := m.checkCapacity(room, r, req.Waited.Queue); err != nil {
		return nil, err
	}
	if err := m.volumes.CheckCount(status.Agent, instancerecord.NamedVolumes(status.Spec)); err != nil {
		return nil, err
	}
	if err := m.shareAddress(r); err != nil {
		return nil, err
	}
	x, err := m.add(r, req.Workspace)
	if err != nil {
		return nil, err
	}
	return x, x.Apply(ctx, start)
}

// newRecord needs the id in req.Status, and sets the workspace there.
func (m *Manager) newRecord(ctx context.Context, req Request) (*instancestate.Record, error) {
	status, l := req.Status, req.Launch
	uid, err := m.cfg.AgentUID(ctx, status.Agent)
	if err != nil {
		return nil, err
	}
	l.Instance = &live.Instance{ID: status.Id, Sandbox: &live.InstanceSandbox{UID: uid, SudoUser: status.Spec.SudoUser, Limits: l.Resources}}
	l.Resources = live.Resources{Family: l.Resources.Family}
	r := &instancestate.Record{Status: status, Launch: l, Main: req.Main, Request: req.Hash, DiskLimit: req.DiskLimit, Copies: instancestate.Copies{Held: req.HoldMounts}}
	r.Chips.Wanted = req.Chips
	box := l.Instance.Sandbox
	box.Hostname, box.Hosts, box.ReadOnlyRoot = status.Spec.Hostname, req.Group.Hosts, status.Spec.ReadOnlyRoot
	box.Profile, box.CPUShares = req.Profile, status.Spec.CpuShares
	box.DriverFiles = req.ExpectsChips || req.Main.Devices != nil
	if status.Spec.LeaseNpu > 0 {
		box.Leases, r.LeaseToken = true, req.LeaseToken
	}
	for _, s := range req.Group.Scratch {
		addMount(r, s)
	}
	if w := req.Workspace; w != nil {
		status.Workspace, r.Epoch = w.ID, w.Epoch()
	}
	if len(box.Binds.Mounts) == 0 {
		return r, nil
	}
	box.Binds.Agent, box.Binds.Key, box.Binds.Grant = status.Agent, status.IdempotencyKey, status.Spec.BindGrant
	box.Binds.Project = l.Attachments.Project
	return r, m.cfg.Launcher.CheckBinds(ctx, box.Binds)
}

// addMount needs the scratch volumes before the named ones.
func addMount(r *instancestate.Record, s groupspec.Scratch) {
	box := r.Launch.Instance.Sandbox
	mount := supervisor.Scratch{Path: s.Path, ReadOnly: s.ReadOnly, NoCopy: s.NoCopy, Label: s.Field}
	switch s.Kind {
	case groupspec.OfGroup:
		r.Volumes, box.Scratch = append(r.Volumes, s.Volume), append(box.Scratch, mount)
	case groupspec.Named:
		mount.Only, mount.OwnerOnly = s.Subpath, box.Profile.DockerDefaults
		r.Named, box.Scratch = append(r.Named, s.Volume), append(box.Scratch, mount)
	case groupspec.OfHost:
		mount.Dir = s.HostPath
		box.Binds.Mounts = append(box.Binds.Mounts, mount)
	case groupspec.Virtual:
		mount.Tmpfs, mount.Null = s.Tmpfs, s.Tmpfs == nil
		box.Virtual = append(box.Virtual, mount)
	case groupspec.OfImage:
		mount.Subpath, mount.Image = s.Subpath, true
		box.Images = append(box.Images, live.ImageMount{Image: s.Image, Mount: mount})
	case groupspec.Part:
		mount.Subpath = s.Subpath
		box.Parts = append(box.Parts, live.VolumePart{Volume: s.Volume, Mount: mount})
	}
}

func (m *Manager) dir(id, name string) string { return filepath.Join(m.cfg.Dir, id, name) }

// add takes over a new or recovered record. It sets all paths, because the data directory may
// have moved. It needs mu.
func (m *Manager) add(r *instancestate.Record, w *workspace.Workspace) (*Instance, error) {
	id, box := r.Status.Id, r.Launch.Instance.Sandbox
	if err := m.enterNetwork(r); err != nil {
		return nil, err
	}
	r.Launch.Instance.Dir = m.dir(id, "run")
	box.ChipKind = r.Status.Spec.GetNpuKind()
	if box.Root.Dir != "" {
		box.Root.Dir, box.Root.Shim = m.dir(id, "layer"), m.cfg.Shim
	}
	x := &Instance{m: m, id: id, agent: r.Status.Agent, busy: make(chan struct{}, 1), changed: make(chan struct{})}
	x.mounted.workspace.Store(w)
	x.mounts = m.volumes.Attach(id, m.volumeOwner(r), r.Volumes, r.Named, box.Scratch)
	m.live.store(x, r)
	if r.Live() {
		x.run = newRun(x)
	}
	m.layers.Add(x, x.mounts)
	m.byID[id] = x
	m.claimKey(x)
	return x, nil
}
