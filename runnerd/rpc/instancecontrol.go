package rpc

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"skerry.internal/envmgr"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instances"
)

// instanceControl implements InstanceControlService.
type instanceControl struct {
	instances instanceCalls
	images    imageCalls
}

// ExportInstance implements InstanceControlService.
func (s instanceControl) ExportInstance(ctx context.Context, req *connect.Request[skerryv1.ExportInstanceRequest]) (*connect.Response[skerryv1.ExportInstanceResponse], error) {
	record, files, err := s.instances.submitter.instances.Export(ctx, req.Header().Get(skerryv1.HeaderAgent), req.Msg.GetInstanceId())
	return answer(&skerryv1.ExportInstanceResponse{Record: record, Files: files, Peer: s.images.transfers.Address()}, err)
}

// ImportInstance implements InstanceControlService. It checks the record before it copies the files.
func (s instanceControl) ImportInstance(ctx context.Context, req *connect.Request[skerryv1.ImportInstanceRequest]) (*connect.Response[skerryv1.ImportInstanceResponse], error) {
	r, err := s.importRequest(ctx, req.Header().Clone(), req.Msg.GetRecord())
	if err != nil {
		return nil, renameField(err, "spec.")
	}
	if _, err := s.images.CopyImage(ctx, connect.NewRequest(req.Msg.GetFiles())); err != nil {
		return nil, err
	}
	return answer(&skerryv1.ImportInstanceResponse{}, s.instances.submitter.instances.Import(ctx, r, req.Msg.GetFiles().GetId()))
}

// importRequest applies the checks of a start. Of the token's rights it assumes the network
// policy, because a resume checks that again.
func (s instanceControl) importRequest(ctx context.Context, h http.Header, record *skerryv1.PortableInstance) (r instances.Request, err error) {
	sub, status := s.instances.submitter, record.GetInstance()
	if _, err := ids.Parse(ids.Instance, status.GetId()); err != nil || status.GetSpec() == nil || status.GetAgent() != h.Get(skerryv1.HeaderAgent) {
		return r, problem.Invalid("record", "call through a coordinator", "is not an instance of the agent")
	}
	if err := sub.checkInstances(); err != nil {
		return r, err
	}
	if err := sub.instances.CheckImport(ctx, status); err != nil {
		return r, err
	}
	h.Set(skerryv1.HeaderNetworks, status.Spec.Network)
	status.Runner, status.State = sub.name, skerryv1.InstanceStopped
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
