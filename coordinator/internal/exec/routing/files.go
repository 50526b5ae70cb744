package routing

import (
	"context"
	"errors"
	"io"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// FileService implements skerry.v1.FileService.
type FileService struct {
	rpc.UnimplementedFileServiceHandler // forwarded by rule
	Store                               statestore.Store
	Router                              *Router
	Executions                          ExecutionRouter
	TraceArtifacts                      func(auth.Identity, state.Reader, *skerryv1.FileOrigin)
}

// byMode is the effect of writing a file: the same whole content twice is the
// same file, appending twice is not.
func byMode(ifExists string) effect {
	if ifExists == "overwrite" {
		return Repeatable
	}
	return Unrepeatable
}

// UploadFile implements FileServiceHandler. The header routes the stream.
func (s *FileService) UploadFile(ctx context.Context, in *connect.ClientStream[skerryv1.UploadFileRequest]) (*connect.Response[skerryv1.UploadFileResponse], error) {
	if !in.Receive() {
		if err := in.Err(); err != nil {
			return nil, err
		}
		return nil, NoHeader()
	}
	header := in.Msg().GetHeader()
	if header == nil {
		return nil, NoHeader()
	}
	to, err := s.Router.RouteWrite(ctx, header.GetWorkspace(), header)
	if err != nil {
		return nil, err
	}
	return Upload(ctx, to, in, to.Link.Files.UploadFile, byMode(header.GetIfExists()))
}

// NoHeader refuses an upload that does not start with its header.
func NoHeader() *problem.Error {
	return problem.Invalid("header", "send the header as the first message, then data", "is missing from the first message")
}

// Upload copies the caller's stream to the runner. When the caller's stream
// breaks, the runner's is reset, never ended: an end would make it commit half
// a file.
func Upload[Req, Res any](ctx context.Context, to Target, in *connect.ClientStream[Req],
	open func(context.Context) *connect.ClientStreamForClient[Req, Res], e Effect) (*connect.Response[Res], error) {
	ctx, reset := context.WithCancel(ctx)
	defer reset()
	out := open(ctx)
	if err := to.prepare(ctx, out.RequestHeader(), in.Msg()); err != nil {
		return nil, err
	}
	for more := true; more; more = in.Receive() {
		err := out.Send(in.Msg())
		if errors.Is(err, io.EOF) {
			break // the runner has answered already; CloseAndReceive gives its error
		}
		if err != nil {
			return nil, to.Failure(ctx, err, e)
		}
	}
	if err := in.Err(); err != nil {
		return nil, err
	}
	res, err := out.CloseAndReceive()
	if err != nil {
		return nil, to.Failure(ctx, err, e)
	}
	return connect.NewResponse(res.Msg), nil
}
