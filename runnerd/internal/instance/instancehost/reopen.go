package instancehost

import (
	"context"
	"errors"
	"os"
	"reflect"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// Reopen implements instances.Roots.
func (s Roots) Reopen(ctx context.Context, r *instancestate.Record) (layer.Root, error) {
	root := r.Root()
	if r.Stored() {
		return root, r.NotRunning()
	}
	if !exists(root) {
		return root, instancestate.ErrFilesLost
	}
	layer.ReplantCanary(root.Dir)
	if id := r.ImageID(); id != "" {
		if err := s.Images.Borrower.MakeMountable(ctx, id); err != nil {
			return root, err
		}
		image, err := s.Images.Hold(id, r.Status.Id)
		if err != nil {
			return root, err
		}
		root.Lower, root.OnDemand = image.Lower, image.OnDemand.For(r.Status.Agent, r.Launch.Resources.Family)
	}
	if r.Launch.Instance.HostSystem {
		return root, nil
	}
	host, err := s.Images.Host(ctx)
	if err != nil {
		return root, err
	}
	if err := checkLayer(root, host); err != nil {
		return root, err
	}
	if _, _, err := s.mountImages(ctx, r, r.Status.Emulated); err != nil {
		return root, err
	}
	if root.Sharing == layer.Metacopy { // its writable layer may have files that only such a mount can read
		host.Sharing = layer.Metacopy
	}
	root.Host = host
	return root, nil
}

func exists(root layer.Root) bool {
	_, err := os.Stat(root.Path())
	return !errors.Is(err, os.ErrNotExist)
}

// checkLayer returns an error if mounting root on host would show wrong files.
func checkLayer(root layer.Root, host layer.Host) error {
	if host.Method != root.Method || !reflect.DeepEqual(host.IDs.UIDs, root.IDs.UIDs) {
		return problem.New(connect.CodeFailedPrecondition, problem.InstanceNotRunning, "ask the operator to restore them",
			"the runner's images.layer or its ids have changed since the instance was created")
	}
	err := root.Verify()
	if errors.Is(err, layer.ErrStripped) {
		return problem.New(connect.CodeDataLoss, problem.InstanceNotRunning, "ask the operator to restore the runner's data_dir with them (docs/operate/backup.md), or start another instance",
			"the instance's files were %v, so it could show wrong files", err)
	}
	return err
}

// Recover implements instances.Roots.
func (s Roots) Recover(ctx context.Context, r *instancestate.Record) bool {
	for _, id := range r.Status.MountedImageIds {
		s.Images.Mounted.Keep(id, r.Status.Id)
	}
	if r.Stored() {
		if _, err := s.Images.Hide(ctx, r.Status.Agent, r.Base, r.Status.Id); err != nil {
			s.Log.WarnContext(ctx, "an instance's files are not available", "instance", r.Status.Id, "err", err)
		}
		return false
	}
	root := r.Root()
	if id := r.ImageID(); id != "" {
		if _, err := s.Images.Hold(id, r.Status.Id); err != nil {
			s.Log.WarnContext(ctx, "an instance's image is not available", "instance", r.Status.Id, "err", err)
		}
	}
	if !r.Created {
		return false
	}
	if err := root.CheckMark(root.Dir); errors.Is(err, layer.ErrStripped) {
		s.Log.ErrorContext(ctx, "an instance cannot be resumed; see docs/operate/backup.md", "instance", r.Status.Id, "err", err)
	}
	return exists(root)
}

// Lost implements instances.Roots.
func (s Roots) Lost(ctx context.Context, r *instancestate.Record, since time.Time) instancestate.Fault {
	root := r.Root()
	cleaned := root.Canary && layer.CanaryGone(root.Dir)
	if cleaned && !r.Is(skerryv1.InstanceStarting) && !r.Main.FilesOnly && root.Method != layer.Copy { // nothing repairs a copy of the image
		layer.CanaryReported(root.Dir)
	}
	switch revision := r.Launch.Environment; {
	case root.Method != layer.Copy && s.Images.Guard.Lost(root.Lower, since), s.Images.Guard.Lost(mountedDirs(r), since):
		return instancestate.Fault{Cause: ending.ImageDamaged, Detail: live.ImageLost}
	case s.Images.Guard.Wrong(root.Lower):
		return instancestate.Fault{Cause: ending.ImageDamaged, Detail: live.ImageWrong}
	case revision != "" && s.Prefixes.Lost(ctx, revision, since):
		return instancestate.Fault{Cause: ending.ImageDamaged, Detail: live.EnvironmentLost}
	case cleaned:
		return instancestate.Fault{Cause: ending.ImageDamaged, Detail: "a scratch cleaner on the runner has deleted the old files of its writable layer"}
	}
	return instancestate.Fault{}
}
