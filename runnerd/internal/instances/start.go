package instances

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/rootmode"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/userns"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/groupspec"
	"skerry.internal/runnerd/internal/imagestore"
	"skerry.internal/runnerd/internal/live"
	"skerry.internal/runnerd/internal/profilespec"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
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
	Main      Main
	Group     groupspec.Parsed
	// HoldMounts delays the sandbox until a Resume.
	HoldMounts bool
	Profile    supervisor.Profile
}

// Known returns the instance that an earlier request with this key started, or nil.
func (m *Manager) Known(agent, key string, hash []byte) (*Instance, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.known(agent, key, hash)
}

func (m *Manager) known(agent, key string, hash []byte) (*Instance, error) {
	x := m.byKey[agentKey{agent, key}]
	if x == nil || bytes.Equal(x.Request, hash) {
		return x, nil
	}
	e := problem.New(connect.CodeAlreadyExists, problem.IdempotencyMismatch, "use a new key for a new request", "was already used with a different request")
	e.Field = "idempotencyKey"
	return nil, e
}

// Start begins to start an instance. Await makes it durable.
func (m *Manager) Start(ctx context.Context, req Request) (*Instance, error) {
	status := req.Status
	if err := m.checkGroups(status.Spec); err != nil {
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
	m.mu.Lock()
	defer m.mu.Unlock()
	if x, err := m.known(status.Agent, status.IdempotencyKey, req.Hash); x != nil || err != nil {
		return x, err
	}
	if err := cmp.Or(m.checkCapacity(r.Launch.Resources.Family), NamedVolumes{m}.checkCount(status)); err != nil {
		return nil, err
	}
	if err := m.assignAddress(&r, status); err != nil {
		return nil, err
	}
	x := m.add(r, status)
	x.workspace = req.Workspace
	x.begin(r.Launch.Timeout)
	return x, nil
}

// newRecord needs the id in req.Status, and sets the workspace there.
func (m *Manager) newRecord(ctx context.Context, req Request) (record, error) {
	status, l := req.Status, req.Launch
	uid, err := m.cfg.AgentUID(ctx, status.Agent)
	if err != nil {
		return record{}, err
	}
	l.Instance = &live.Instance{ID: status.Id, Dir: filepath.Join(m.cfg.Dir, status.Id, "run"), Sandbox: &live.InstanceSandbox{UID: uid, SudoUser: status.Spec.SudoUser, Limits: l.Resources}}
	l.Resources = live.Resources{Family: l.Resources.Family}
	r := record{Launch: l, Main: req.Main, Request: req.Hash, DiskLimit: req.DiskLimit, Copies: copyState{Held: req.HoldMounts}}
	box := l.Instance.Sandbox
	box.Hostname, box.Hosts, box.ReadOnlyRoot = status.Spec.Hostname, req.Group.Hosts, status.Spec.ReadOnlyRoot
	box.Profile, box.CPUShares = req.Profile, status.Spec.CpuShares
	for _, s := range req.Group.Scratch {
		addMount(&r, s)
	}
	if w := req.Workspace; w != nil {
		status.Workspace, r.Epoch = w.ID, w.Epoch()
	}
	if len(box.Binds.Mounts) == 0 {
		return r, nil
	}
	box.Binds.Agent, box.Binds.Key, box.Binds.Grant = status.Agent, status.IdempotencyKey, status.Spec.BindGrant
	return r, m.cfg.Launcher.CheckBinds(ctx, box.Binds)
}

// checkCapacity returns an error if a family may have no further live instance. It needs mu.
func (m *Manager) checkCapacity(family string) error {
	live, own := 0, 0
	for _, x := range m.byID {
		if x.run == nil {
			continue
		}
		live++
		if x.Launch.Resources.Family == family {
			own++
		}
	}
	return m.cfg.Limits().admit(live, own)
}

// admit gives the reserve only to a family that has fewer instances than are free. Each family
// therefore leaves about half of what it finds there to the next.
func (l Limits) admit(live, own int) error {
	switch free := l.Max - live; {
	case free <= 0:
		return problem.Limit("", fmt.Sprintf("%d instances on this runner (instances.max)", l.Max), "stop some, or use another runner").Retry()
	case free <= l.Reserve && own >= free:
		return problem.Limit("", fmt.Sprintf("%d instances for your family on this runner, which keeps the last %d of instances.max for agents that have fewer (instances.reserve_percent)", own, l.Reserve),
			"stop some, or use another runner").Retry()
	}
	return nil
}

// Await waits up to d while the instance is starting. The record that it returns is durable.
func (x *Instance) Await(ctx context.Context, d time.Duration) (*skerryv1.Instance, error) {
	var started chan struct{}
	x.update(func() {
		if x.run != nil {
			started = x.run.started
		}
	})
	if started != nil && d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-started:
		case <-timer.C:
		case <-ctx.Done():
		case <-x.m.ctx.Done():
		}
	}
	saved := false
	if x.update(func() { saved = x.saved }); !saved {
		if err := x.save(ctx); err != nil {
			x.update(func() { x.m.spawn(func() { _ = x.Delete(x.m.ctx) }) })
			return nil, err
		}
	}
	return x.Status(), nil
}

// create makes the writable layer, after pulling the image if necessary.
func (x *Instance) create(ctx context.Context) error {
	var l live.Launch
	status := x.Status()
	x.update(func() { l = x.Launch })
	in, box, image := *l.Instance, *l.Instance.Sandbox, imagestore.Unpacked{}
	if ref := cmp.Or(x.Base, status.Spec.Image); ref != "" {
		x.update(func() { x.status.Detail = "pulling and unpacking the image" })
		var err error
		if image, err = x.m.cfg.Images.Use(ctx, x.agent, ref, x.id); err != nil {
			return err
		}
	}
	in.HostSystem = image.Image == nil || image.Image.HostSystem
	if err := profilespec.CheckWithoutImage(status.Spec); in.HostSystem && err != nil {
		return err
	}
	if err := (membership{x}).createDirs(ctx, in.HostSystem); err != nil {
		return err
	}
	host, err := x.layerHost(ctx, l, in.HostSystem)
	if err != nil {
		return err
	}
	config := image.Image.GetConfig()
	if err := mergeImage(x, status.Spec, config); err != nil {
		return err
	}
	box.Root, box.ImageEnv = layer.Root{Host: host, Dir: x.dir("layer"), Lower: image.Lower}, config.GetEnv()
	in.Sandbox, in.User, l.Instance = &box, cmp.Or(status.Spec.User, config.GetUser()), &in
	if status.Spec.Workspace && host.IDs.Ranged() { // no other user can enter it
		in.User = status.Spec.User
	}
	in.User = realUser(&in, in.User)
	l.Cwd = filepath.Join("/", cmp.Or(status.Spec.Workdir, defaultWorkdir(status.Spec, config, in.HostSystem)))
	x.update(func() { x.Launch = l }) // from here on, removal needs the layer's owners
	copied, err := makeLayer(ctx, box.Root, in.HostSystem)
	x.update(func() {
		s := x.status
		x.Created, x.Copied, x.disk = err == nil, size{copied.Bytes, copied.Inodes}, measurement{written: x.m.layers.written, at: time.Now()}
		s.ImageId, s.Workdir, s.User, s.RootMode = image.Image.GetId(), l.Cwd, cmp.Or(in.User, sandbox.UserName), "none"
		if !in.HostSystem {
			s.User, s.RootMode, s.Layer = cmp.Or(in.User, "root"), RootMode(host), string(host.Method)
		}
	})
	return err
}

// RootMode names how a host gives instances a root user.
func RootMode(host layer.Host) string {
	if host.IDs.Ranged() {
		return rootmode.Range
	}
	return rootmode.Single
}

func defaultWorkdir(spec *skerryv1.InstanceSpec, config *skerryv1.ImageConfig, hostSystem bool) string {
	switch {
	case spec.Workspace:
		return sandbox.WorkspaceDir
	case hostSystem:
		return sandbox.HomeDir
	}
	return config.GetWorkdir()
}

// layerHost gives the files of an instance without an image to the user of the agent's commands.
func (x *Instance) layerHost(ctx context.Context, l live.Launch, hostSystem bool) (layer.Host, error) {
	if !hostSystem {
		return x.m.cfg.Images.Host(ctx)
	}
	host := layer.Host{Method: layer.Copy, IDs: userns.Single(), Shim: x.m.cfg.Shim}
	if uid, gid := x.m.cfg.Launcher.InstanceOwner(x.workspace, l); uid >= 0 {
		host.IDs.UIDs[0].Host, host.IDs.GIDs[0].Host = uid, gid
	}
	return host, nil
}

// makeLayer returns the size of a copied image.
func makeLayer(ctx context.Context, root layer.Root, hostSystem bool) (copied layer.Size, err error) {
	if _, err := os.Lstat(root.Dir); err == nil { // an earlier daemon was interrupted
		if err := root.Remove(ctx); err != nil {
			return copied, err
		}
	}
	if err := os.MkdirAll(filepath.Dir(root.Dir), 0o700); err != nil {
		return copied, err
	}
	copied, err = root.Create(ctx)
	if err != nil {
		return copied, err
	}
	if !hostSystem {
		return copied, root.Mark(root.Dir)
	}
	return copied, makeScratch(root)
}

// makeScratch creates what an instance without an image mounts. A snapshot may have brought them.
func makeScratch(root layer.Root) error {
	uid, gid := root.IDs.Root()
	for _, name := range []string{filepath.Dir(sandbox.HomeDir), sandbox.HomeDir, "tmp"} {
		dir := filepath.Join(root.Path(), name)
		err := os.Mkdir(dir, 0o700)
		if err == nil {
			err = os.Chown(dir, uid, gid)
		} else if info, _ := os.Lstat(dir); info != nil && info.IsDir() {
			err = nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}
