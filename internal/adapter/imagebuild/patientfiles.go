package imagebuild

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// filesOf returns the files of a step's instance.
func (b *Builder) filesOf(instance string) instanceio.Files {
	api := instanceio.FilesAPI(b.API.Connection())
	if b.Patient {
		api = patientFiles{api, b, instance}
	}
	return instanceio.Files{API: api, Instance: instance}
}

// patientFiles repeats the file calls of one instance during an outage. A stream that breaks is not repeated.
type patientFiles struct {
	skerryv1connect.InstanceFileServiceClient
	builder  *Builder
	instance string
}

// ListInstanceFiles implements InstanceFileServiceClient.
func (p patientFiles) ListInstanceFiles(ctx context.Context, req *connect.Request[skerryv1.ListInstanceFilesRequest]) (*connect.Response[skerryv1.ListInstanceFilesResponse], error) {
	return call(ctx, p.builder, p.InstanceFileServiceClient.ListInstanceFiles, req.Msg)
}

// WriteInstanceFile can be repeated, because a build only replaces whole files.
func (p patientFiles) WriteInstanceFile(ctx context.Context, req *connect.Request[skerryv1.WriteInstanceFileRequest]) (*connect.Response[skerryv1.WriteInstanceFileResponse], error) {
	return call(ctx, p.builder, p.InstanceFileServiceClient.WriteInstanceFile, req.Msg)
}

// ChangeInstanceFile moves or removes a file. If a repetition does not find the file, an earlier attempt has succeeded.
func (p patientFiles) ChangeInstanceFile(ctx context.Context, req *connect.Request[skerryv1.ChangeInstanceFileRequest]) (*connect.Response[skerryv1.ChangeInstanceFileResponse], error) {
	attempts := 0
	return outlast(ctx, p.builder, func() (*connect.Response[skerryv1.ChangeInstanceFileResponse], error) {
		attempts++
		res, err := p.InstanceFileServiceClient.ChangeInstanceFile(ctx, connect.NewRequest(req.Msg))
		if attempts > 1 && isMissing(err) {
			return connect.NewResponse(&skerryv1.ChangeInstanceFileResponse{}), nil
		}
		return res, err
	})
}

// UploadInstanceFile waits for the runner first.
func (p patientFiles) UploadInstanceFile(ctx context.Context) *connect.ClientStreamForClient[skerryv1.UploadInstanceFileRequest, skerryv1.UploadInstanceFileResponse] {
	p.awaitRunner(ctx)
	return p.InstanceFileServiceClient.UploadInstanceFile(ctx)
}

// DownloadInstanceFile waits for the runner first.
func (p patientFiles) DownloadInstanceFile(ctx context.Context, req *connect.Request[skerryv1.DownloadInstanceFileRequest]) (*connect.ServerStreamForClient[skerryv1.DownloadInstanceFileResponse], error) {
	p.awaitRunner(ctx)
	return p.InstanceFileServiceClient.DownloadInstanceFile(ctx, req)
}

// awaitRunner leaves any failure to the call that follows it.
func (p patientFiles) awaitRunner(ctx context.Context) {
	_, _ = call(ctx, p.builder, p.builder.instances().GetInstance, &skerryv1.GetInstanceRequest{InstanceId: p.instance})
}
