package instances

import (
	"cmp"
	"context"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/api/resources"
	"skerry.internal/internal/api/rootmode"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/workspace"
)

// exportSuffix follows an instance's id in the name of the holder of its exported image.
const exportSuffix = "/export"

// Export returns a stopped instance's record, and its files as a hidden image. The image is kept
// until the instance is resumed or deleted. With partial, the files can instead be the result of
// Images.CommitPartial.
func (m *Manager) Export(ctx context.Context, agent, id string, partial bool) (*skerryv1.PortableInstance, *skerryv1.StoredImage, error) {
	x, err := m.Find(agent, id)
	if err != nil {
		return nil, nil, err
	}
	unlock, err := x.lock(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer unlock()
	if r := x.Record(); r.Stored() {
		x.exported = r.Base
	}
	if x.exported == "" {
		m.layers.Measure(ctx, id)
	}
	r := x.Record()
	out := &skerryv1.PortableInstance{Instance: r.Public(), Request: r.Request, Revision: r.Launch.Environment, PreviousMain: r.Main.Previous}
	if state := out.Instance.State; state != skerryv1.InstanceStopped {
		e := problem.New(connect.CodeFailedPrecondition, problem.WorkspaceBusy, "stop it", "instance %s is %s", id, state)
		if r.Live() { // a file call may have resumed it during a handover
			e = e.Retry()
		}
		return nil, nil, e
	}
	if err := x.awaitCopiesSaved(ctx); err != nil {
		return nil, nil, err
	}
	if x.exported == "" && partial {
		files, err := x.snapshotPartial(ctx, nil)
		if files != nil || err != nil {
			return out, files, err
		}
	}
	if x.exported == "" {
		image, err := x.snapshot(ctx, "", nil)
		if err != nil {
			return nil, nil, err
		}
		x.exported = image.GetId()
	}
	files, err := m.cfg.Images.Hide(ctx, agent, x.exported, id+exportSuffix)
	return out, files, err
}

// awaitCopiesSaved returns an error if a move would lose changes.
func (x *Instance) awaitCopiesSaved(ctx context.Context) error {
	for c := x.Record().Copies; c.Unsaved; c = x.Record().Copies {
		if !c.Saving(time.Now()) || !pause.For(ctx, tickEvery/10) {
			return problem.New(connect.CodeFailedPrecondition, problem.WorkspaceBusy, "run docker wait for its container, or delete it",
				"instance %s has bind mounts that were not copied back", x.id)
		}
	}
	return nil
}

// CheckImport returns an error if another runner's instance would not work here. In a handover,
// its group and its named volumes come too.
func (m *Manager) CheckImport(ctx context.Context, status *skerryv1.Instance, handover bool) error {
	if len(status.Spec.Scratch) > 0 && handover {
		return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use named volumes", "the instance has scratch volumes, which end with their runner")
	}
	if (status.Spec.Group != "" || status.Spec.Join != "") && !handover {
		return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "take a snapshot, and delete it", "the instance shares a network with others, and cannot move")
	}
	if len(instancerecord.NamedVolumes(status.Spec)) > 0 && !handover {
		return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "take a snapshot, and delete it", "the instance mounts a named volume, and cannot move")
	}
	limits, err := m.cfg.Space(ctx)
	if err != nil {
		return err
	}
	need := 2 * int64(status.DiskBytes) // stored and unpacked
	for _, l := range limits {
		if !l.Counts && l.Left < need {
			return problem.New(connect.CodeResourceExhausted, problem.LimitExceeded, "free space there, or use another runner",
				"the instance needs %s, which would pass the limit of %s", resources.Size(need), l.Text)
		}
	}
	if status.Layer == "" || status.FromPool != "" { // it has no image, or is only stored
		return nil
	}
	host, err := m.cfg.Images.Host(ctx)
	if err != nil {
		return err
	}
	if mode := RootMode(host); mode != status.RootMode {
		return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use a runner with the same root mode",
			"the instance has the root mode %s and this runner has %s, so its files would get other owners", status.RootMode, mode)
	}
	return nil
}

// RootMode names how a host gives instances a root user.
func RootMode(host layer.Host) string {
	if host.IDs.Ranged() {
		return rootmode.Range
	}
	return rootmode.Single
}

// Import adds a stopped instance with the record in req.Status and the files of a stored image.
// It replaces an instance with that id.
func (m *Manager) Import(ctx context.Context, req Request, imageID string) error {
	id := req.Status.Id
	r, err := m.newRecord(ctx, req)
	if err != nil {
		return err
	}
	if old := m.get(id); old != nil {
		if err := old.Delete(ctx); err != nil {
			return err
		}
	}
	r.Base, r.Brought = imageID, req.Status.DiskBytes
	x, err := m.addHidden(r, req.Workspace)
	if err != nil {
		return err
	}
	defer func() { <-x.busy }()
	if !r.Stored() {
		err = x.create(ctx)
	}
	// After a failure too, so that the image is removed with the instance.
	_, hideErr := m.cfg.Images.Hide(context.WithoutCancel(ctx), x.agent, imageID, id)
	if err := cmp.Or(err, hideErr); err != nil {
		return err
	}
	return x.Apply(ctx, instancestate.Imported{ImageID: r.Status.ImageId})
}

// addHidden adds a locked instance that counts as deleted, so that a Tick removes it after a failure.
func (m *Manager) addHidden(r *instancestate.Record, w *workspace.Workspace) (*Instance, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.byID[r.Status.Id] != nil {
		return nil, problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "repeat the call", "another call is importing the instance").Retry()
	}
	if !r.Stored() {
		if err := m.shareAddress(r); err != nil {
			return nil, err
		}
	}
	r.Deleting = true
	x, err := m.add(r, w)
	if err != nil {
		return nil, err
	}
	x.busy <- struct{}{}
	return x, nil
}
