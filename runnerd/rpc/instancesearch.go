package rpc

import (
	"context"
	"errors"
	"io"

	"connectrpc.com/connect"

	"skerry.internal/internal/filetools/instancegrep"
	"skerry.internal/internal/linux/instancefs"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instancefiles"
)

// GrepInstanceFiles implements InstanceSearchService.
func (s instanceFiles) GrepInstanceFiles(ctx context.Context, req *connect.Request[skerryv1.GrepInstanceFilesRequest]) (*connect.Response[skerryv1.GrepInstanceFilesResponse], error) {
	page, err := instancegrep.New(req.Msg)
	if err != nil {
		return nil, err
	}
	where := &skerryv1.ListInstanceFilesRequest{InstanceId: req.Msg.InstanceId, User: req.Msg.User, Path: page.Path}
	silent := false
	_, err = s.call(ctx, req.Header(), where, false, instancefiles.Call{Request: instancefs.Request{Op: instancefs.Browse}, Talk: func(conn io.ReadWriter) error {
		files, err := instancefs.NewBrowser(conn)
		if silent = errors.Is(err, instancefs.ErrNoBrowser); err != nil {
			return err
		}
		return page.Browse(ctx, files)
	}})
	if silent && problem.Of(err).GetField() == "path" {
		return nil, problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "stop and resume the instance, or run grep in it",
			"the instance was started by a version that cannot search files")
	}
	return answer(page.Result, err)
}
