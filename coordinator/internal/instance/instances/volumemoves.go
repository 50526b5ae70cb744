package instances

import (
	"cmp"
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// exportVolume fails for a volume that was lost.
func exportVolume(ctx context.Context, from routing.Target, name string) (*connect.Response[skerryv1.ExportVolumeResponse], error) {
	return routing.Forward(ctx, from, &skerryv1.ExportVolumeRequest{Name: name}, from.Link.VolumeMoves.ExportVolume, routing.Reads)
}

func importVolume(ctx context.Context, to routing.Target, req *skerryv1.ImportVolumeRequest) error {
	to.Link.Census.AddGuest(to.Workspace.GetAgent())
	_, err := routing.Forward(ctx, to, req, to.Link.VolumeMoves.ImportVolume, routing.Reads)
	if err == nil {
		to.Link.Census.AddVolume(to.Workspace.GetAgent(), req.GetName())
	}
	return err
}

func deleteVolume(ctx context.Context, at routing.Target, name string) (*connect.Response[skerryv1.DeleteNamedVolumeResponse], error) {
	res, err := routing.Forward(ctx, at, &skerryv1.DeleteNamedVolumeRequest{Name: name}, at.Link.NamedVolumes.DeleteNamedVolume, routing.Repeatable)
	if err == nil {
		at.Link.Census.RemoveVolume(at.Workspace.GetAgent(), name)
	}
	return res, err
}

// dropVolume deletes one runner's copy, if it has one.
func dropVolume(ctx context.Context, router routing.InstanceRouter, key agentKey, runner string) error {
	at, err := router.Reach(key.agent, runner, "")
	if err != nil {
		return err
	}
	_, err = deleteVolume(ctx, at, key.name)
	if connect.CodeOf(err) == connect.CodeNotFound {
		return nil
	}
	return err
}

// copyVolume does nothing if the target has the volume.
func (m *Mover) copyVolume(ctx context.Context, name, runner string, to routing.Target) error {
	ctx, cancel := context.WithTimeout(ctx, links.ReplicaTimeout)
	defer cancel()
	there, err := routing.Forward(ctx, to, &skerryv1.ListNamedVolumesRequest{Name: name}, to.Link.NamedVolumes.ListNamedVolumes, routing.Reads)
	if err != nil || len(there.Msg.GetVolumes()) > 0 {
		return err
	}
	from, err := m.Router.Reach(to.Workspace.GetAgent(), runner, "")
	if err != nil {
		return err
	}
	res, err := exportVolume(ctx, from, name)
	if err != nil {
		return err
	}
	files, err := m.source(res.Msg.GetFiles(), res.Msg.GetPeer(), from, to)
	if err != nil {
		return err
	}
	return importVolume(ctx, to, &skerryv1.ImportVolumeRequest{Name: name, Files: files, SizeBytes: res.Msg.GetSizeBytes()})
}

// storedVolume is a named volume that a start takes from a storage runner.
type storedVolume struct {
	agentKey
	storage string
	// sentTo is the runner that may have it since, or "".
	sentTo string
}

// check fails before a pilot is requested for a volume that cannot be used.
func (v *storedVolume) check(ctx context.Context, router routing.InstanceRouter) error {
	if !auth.Caller(ctx).Allows(v.storage) {
		return problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "use another token, or a new volume",
			"%s is on a storage runner that the token does not allow", volumeKind{}.content(v.name))
	}
	from, err := router.Reach(v.agent, v.storage, "spec.mounts")
	if err != nil {
		return err
	}
	_, err = exportVolume(ctx, from, v.name)
	return err
}

// bring deletes the storage runner's copy before an instance can change the new one.
func (v *storedVolume) bring(ctx context.Context, s *Starter, to routing.Target) error {
	if !to.Link.HandsOver() {
		return routing.TooOld(to.Link, "spec.mounts", "named volumes from a storage runner")
	}
	if err := refuseStart(s.Store.Read(), to.Link); err != nil {
		return err
	}
	v.sentTo = cmp.Or(v.sentTo, to.Link.Name)
	if v.sentTo != to.Link.Name {
		return problem.New(connect.CodeResourceExhausted, problem.LimitExceeded, "repeat the call",
			"%s has moved to runner %q, which did not take the instance", volumeKind{}.content(v.name), v.sentTo).Retry()
	}
	s.volumes.sent.put(v.agentKey, sentMember{runner: v.sentTo, from: v.storage}, doubtLife)
	done, err := s.Handover.Volumes.expect(ctx, to.Link, v.agent, v.name)
	if err != nil {
		return err
	}
	err = s.Handover.Mover.copyVolume(ctx, v.name, v.storage, to)
	done(err)
	if err != nil {
		return err
	}
	return dropVolume(ctx, s.Router, v.agentKey, v.storage)
}

// inTransit recognizes the two runners of a volume whose move is not complete. Their copies are equal.
func inTransit(view state.Reader, runners []string) (storage, other string, ok bool) {
	if len(runners) != 2 {
		return "", "", false
	}
	storage, other = runners[0], runners[1]
	if !view.Runner(storage).GetStorageOnly() {
		storage, other = other, storage
	}
	return storage, other, view.Runner(storage).GetStorageOnly() && !view.Runner(other).GetStorageOnly()
}
