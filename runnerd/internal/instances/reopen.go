package instances

import (
	"context"
	"errors"
	"os"
	"reflect"

	"connectrpc.com/connect"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/live"
)

var errFilesLost = errors.New("its files are missing on the runner")

// reopen checks that the layer of an earlier run is usable, and finds its image again.
func (x *Instance) reopen(ctx context.Context) error {
	var l live.Launch
	x.update(func() { l = x.Launch })
	in, box := *l.Instance, *l.Instance.Sandbox
	if _, err := os.Stat(box.Root.Path()); errors.Is(err, os.ErrNotExist) {
		return errFilesLost
	}
	box.Root.Shim = x.m.cfg.Shim
	if id := x.imageID(); id != "" {
		image, err := x.m.cfg.Images.Hold(id, x.id)
		if err != nil {
			return err
		}
		box.Root.Lower = image.Lower
	}
	if !in.HostSystem {
		host, err := x.m.cfg.Images.Host(ctx)
		if err != nil {
			return err
		}
		if err := checkLayer(box.Root, host); err != nil {
			return err
		}
		if box.Root.Sharing == layer.Metacopy { // its writable layer may have files that only such a mount can read
			host.Sharing = layer.Metacopy
		}
		box.Root.Host = host
	}
	in.Sandbox, l.Instance = &box, &in
	x.update(func() { x.Launch = l })
	return nil
}

// checkLayer returns an error if mounting root on host would show wrong files.
func checkLayer(root layer.Root, host layer.Host) error {
	if host.Method != root.Method || !reflect.DeepEqual(host.IDs.UIDs, root.IDs.UIDs) {
		return problem.New(connect.CodeFailedPrecondition, problem.InstanceNotRunning, "ask the operator to restore them",
			"the runner's images.layer or its ids have changed since the instance was created")
	}
	err := root.Verify()
	if errors.Is(err, layer.ErrStripped) {
		return problem.New(connect.CodeDataLoss, problem.InstanceNotRunning, "ask the operator to restore the runner's data_dir with them (docs/backup.md), or start another instance",
			"the instance's files were %v, so it could show wrong files", err)
	}
	return err
}
