package instancehost

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/platform"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/userns"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/internal/exec/launch"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/image/emulation"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/internal/instance/groupspec"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/internal/instance/profilespec"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
)

// Roots implements instances.Roots.
type Roots struct {
	Images   *imagestore.Store
	Launcher *launch.Launcher
	Prefixes *environments.Prefixes
	Shim     string
	Log      *slog.Logger
}

// Plan implements instances.Roots.
func (s Roots) Plan(ctx context.Context, r *instancestate.Record, w *workspace.Workspace, dir string) (p instancestate.Planned, err error) {
	ctx = decodelimit.WithCaller(ctx, r.Launch.Resources.Family)
	spec := r.Status.Spec
	var image imagestore.Unpacked
	if ref := cmp.Or(r.Base, spec.Image); ref != "" {
		variant := imagestore.Variant{Store: s.Images}
		variant.Architecture, _ = platform.Parse("", spec.Platform) // the start has checked it
		if image, err = variant.Use(ctx, r.Status.Agent, ref, r.Status.Id); err != nil {
			return p, err
		}
	}
	in, own, config := *r.Launch.Instance, *r.Launch.Instance.Sandbox, image.Image.GetConfig()
	in.Sandbox, in.HostSystem = &own, image.Image == nil || image.Image.HostSystem
	in.Emulated = emulation.Foreign(image.Image.GetArchitecture())
	var host layer.Host
	if in.HostSystem {
		host = s.hostWithoutImage(w, r.Launch)
		err = checkWithoutImage(spec)
	} else {
		host, err = s.Images.Host(ctx)
	}
	if err != nil {
		return p, err
	}
	own.Root, own.ImageEnv = layer.Root{Host: host, Dir: dir, Lower: image.Lower, OnDemand: image.OnDemand.For(r.Status.Agent, r.Launch.Resources.Family), Canary: true}, config.GetEnv()
	in.User = cmp.Or(spec.User, config.GetUser())
	if spec.Workspace && host.IDs.Ranged() { // no other user can enter it
		in.User = spec.User
	}
	in.User = instancestate.RealUser(&in, in.User)
	p = instancestate.Planned{Instance: &in, ImageID: image.Image.GetId(), User: cmp.Or(in.User, sandbox.UserName), RootMode: "none",
		Cwd: filepath.Join("/", cmp.Or(spec.Workdir, defaultWorkdir(spec, config, in.HostSystem)))}
	if !in.HostSystem {
		p.User, p.RootMode, p.Layer = cmp.Or(in.User, "root"), instances.RootMode(host), string(host.Method)
	}
	if own.Images, p.MountedImageIDs, err = s.mountImages(ctx, r, in.Emulated); err != nil {
		return p, err
	}
	p.Unpacking = image.UnpackingSince(r.PullBegan())
	err = p.MergeImage(spec, config)
	return p, err
}

// checkWithoutImage is for a spec whose image may be the snapshot of an instance without one.
func checkWithoutImage(spec *skerryv1.InstanceSpec) error {
	switch err := profilespec.CheckWithoutImage(spec); {
	case err != nil:
		return err
	case len(spec.Scratch) > 0:
		return groupspec.NeedsImage("spec.scratch")
	case len(spec.Mounts) > 0:
		return groupspec.NeedsImage("spec.mounts")
	case len(spec.Hosts) > 0:
		return groupspec.NeedsImage("spec.hosts")
	}
	return nil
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

// hostWithoutImage gives the instance's files to the user of the agent's commands.
func (s Roots) hostWithoutImage(w *workspace.Workspace, l live.Launch) layer.Host {
	host := layer.Host{Method: layer.Copy, IDs: userns.Single(), Shim: s.Shim}
	if uid, gid := s.Launcher.InstanceOwner(w, l); uid >= 0 {
		host.IDs.UIDs[0].Host, host.IDs.GIDs[0].Host = uid, gid
	}
	return host
}

// Create implements instances.Roots.
func (s Roots) Create(ctx context.Context, r *instancestate.Record) (instancestate.Size, error) {
	began, root := time.Now(), r.Root()
	copied, err := makeLayer(ctx, root, r.Launch.Instance.HostSystem)
	if root.Method == layer.Copy && s.Images.Guard.Lost(root.Lower, began) {
		err = problem.New(connect.CodeDataLoss, problem.StoreFailed, "start another instance", "%s", live.ImageLost)
	}
	return instancestate.Size{Bytes: copied.Bytes, Entries: copied.Inodes}, err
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
