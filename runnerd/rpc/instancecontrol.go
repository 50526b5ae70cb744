package rpc

import (
	"context"
	"crypto/rand"
	"net/http"

	"connectrpc.com/connect"

	"skerry.internal/envmgr"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instances"
)

// instanceControl implements InstanceControlService and VolumeMoveService.
type instanceControl struct {
	instances   instanceCalls
	images      imageCalls
	storageOnly bool
}

// ExportInstance implements InstanceControlService.
func (s instanceControl) ExportInstance(ctx context.Context, req *connect.Request[skerryv1.ExportInstanceRequest]) (*connect.Response[skerryv1.ExportInstanceResponse], error) {
	if req.Msg.GetSnapshot() != nil {
		return s.exportSnapshot(ctx, req)
	}
	record, files, err := s.instances.submitter.instances.Export(ctx, req.Header().Get(skerryv1.HeaderAgent), req.Msg.GetInstanceId(), req.Msg.GetPartial())
	if err != nil {
		return nil, err
	}
	out := &skerryv1.ExportInstanceResponse{Record: record, Files: files, Peer: s.images.transfers.Address()}
	for _, id := range record.Instance.MountedImageIds {
		image, err := s.images.images.Mounted.Export(ctx, record.Instance.Agent, id)
		if err != nil {
			return nil, err
		}
		out.Mounted = append(out.Mounted, image)
	}
	return connect.NewResponse(out), nil
}

func (s instanceControl) exportSnapshot(ctx context.Context, req *connect.Request[skerryv1.ExportInstanceRequest]) (*connect.Response[skerryv1.ExportInstanceResponse], error) {
	out := &skerryv1.ExportInstanceResponse{Peer: s.images.transfers.Address()}
	_, err := s.instances.change(req.Header(), req.Msg.GetInstanceId(), func(x *instances.Instance) (err error) {
		if err = s.instances.workspaces.Admit(ctx, req.Header().Get(skerryv1.HeaderAgent)); err == nil {
			out.Files, err = x.SnapshotPartial(ctx, req.Msg.GetSnapshot().GetConfig())
		}
		return err
	})
	return answer(out, err)
}

// ImportInstance implements InstanceControlService. It checks the record before it copies the files.
func (s instanceControl) ImportInstance(ctx context.Context, req *connect.Request[skerryv1.ImportInstanceRequest]) (*connect.Response[skerryv1.ImportInstanceResponse], error) {
	r, err := s.importRequest(ctx, req.Header().Clone(), req.Msg.GetRecord(), req.Msg.GetHandover())
	if err != nil {
		return nil, renameField(err, "spec.")
	}
	store, importer := s.images.images, rand.Text()
	defer store.Release(importer)
	for _, image := range req.Msg.GetMounted() {
		store.Mounted.Keep(image.GetId(), importer)
		if _, err := s.images.CopyImage(ctx, connect.NewRequest(image)); err != nil {
			return nil, err
		}
	}
	if _, err := s.images.CopyImage(ctx, connect.NewRequest(req.Msg.GetFiles())); err != nil {
		return nil, err
	}
	if err := s.instances.submitter.instances.Import(ctx, r, req.Msg.GetFiles().GetId()); err != nil {
		return nil, err
	}
	for _, image := range req.Msg.GetMounted() { // a storage runner has mounted nothing
		store.Mounted.Keep(image.GetId(), r.Status.Id)
	}
	return connect.NewResponse(&skerryv1.ImportInstanceResponse{}), nil
}

// importRequest applies the checks of a start. Of the token's rights it assumes the network
// policy, because a resume checks that again.
func (s instanceControl) importRequest(ctx context.Context, h http.Header, record *skerryv1.PortableInstance, handover bool) (r instances.Request, err error) {
	sub, status := s.instances.submitter, record.GetInstance()
	if _, err := ids.Parse(ids.Instance, status.GetId()); err != nil || status.GetSpec() == nil || status.GetAgent() != h.Get(skerryv1.HeaderAgent) {
		return r, problem.Invalid("record", "call through a coordinator", "is not an instance of the agent")
	}
	status.Runner, status.State = sub.name, skerryv1.InstanceStopped
	if s.storageOnly && status.FromPool != "" { // the next pilot makes those checks
		r.Status, r.Hash, r.Launch.Environment, r.Main.Previous = status, record.GetRequest(), record.GetRevision(), record.GetPreviousMain()
		return r, sub.instances.CheckImport(ctx, status, true)
	}
	status.FromPool = ""
	if err := sub.checkInstances(); err != nil {
		return r, err
	}
	if err := sub.instances.CheckImport(ctx, status, handover); err != nil {
		return r, err
	}
	h.Set(skerryv1.HeaderNetworks, status.Spec.Network)
	// Its workspace may have been deleted. A snapshot still gets its files then.
	r, err = s.instances.request(ctx, h, status, h.Get(skerryv1.HeaderWorkspace) != "")
	if err != nil {
		return r, err
	}
	r.Hash = record.GetRequest()
	if status.Spec.EnvironmentId == "" || r.Launch.Environment == record.GetRevision() {
		return r, nil
	}
	env, _, err := sub.environmentHead(ctx, h, "spec.environmentId", status.Spec.EnvironmentId)
	if err != nil {
		return r, err
	}
	_, rev, err := sub.environments.Of(ctx, envmgr.Caller{Agent: env.Agent}, env.ID, record.GetRevision())
	if err != nil {
		return r, inField("spec.environmentId", err)
	}
	r.Launch.Env = status.Spec.Env
	giveEnvironment(env, rev, &r.Launch)
	return r, nil
}

// DropImageName implements InstanceControlService.
func (s instanceControl) DropImageName(ctx context.Context, req *connect.Request[skerryv1.DropImageNameRequest]) (*connect.Response[skerryv1.DropImageNameResponse], error) {
	return answer(&skerryv1.DropImageNameResponse{}, s.images.images.DropName(ctx, req.Msg.GetName()))
}

// ExportVolume implements VolumeMoveService.
func (s instanceControl) ExportVolume(ctx context.Context, req *connect.Request[skerryv1.ExportVolumeRequest]) (*connect.Response[skerryv1.ExportVolumeResponse], error) {
	m := s.instances.submitter.instances
	files, size, err := m.Volumes().Export(ctx, req.Header().Get(skerryv1.HeaderAgent), req.Msg.GetName(), m.Live)
	return answer(&skerryv1.ExportVolumeResponse{Files: files, SizeBytes: size, Peer: s.images.transfers.Address()}, err)
}

// ImportVolume implements VolumeMoveService.
func (s instanceControl) ImportVolume(ctx context.Context, req *connect.Request[skerryv1.ImportVolumeRequest]) (*connect.Response[skerryv1.ImportVolumeResponse], error) {
	q := req.Msg
	if q.Files != nil {
		if _, err := s.images.CopyImage(ctx, connect.NewRequest(q.Files)); err != nil {
			return nil, err
		}
	}
	err := s.instances.submitter.instances.Volumes().Import(ctx, req.Header().Get(skerryv1.HeaderAgent), q.Name, q.Files.GetId(), int64(q.SizeBytes))
	return answer(&skerryv1.ImportVolumeResponse{}, err)
}
