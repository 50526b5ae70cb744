package rpc

import (
	"bufio"
	"context"
	"io"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
)

// uploadReader reads the data that follows an upload's header.
type uploadReader struct {
	stream *connect.ClientStream[skerryv1.UploadFileRequest]
	rest   []byte
}

func (r *uploadReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if !r.stream.Receive() {
			if err := r.stream.Err(); err != nil {
				return 0, err
			}
			return 0, io.EOF
		}
		if r.stream.Msg().GetHeader() != nil {
			return 0, problem.Invalid("header", "send one header, then data; upload each file in its own call", "came twice")
		}
		r.rest = r.stream.Msg().GetData()
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func downloadArchive(ctx context.Context, dir *workspace.Export, info *skerryv1.FileInfo, running []string, stream *connect.ServerStream[skerryv1.DownloadFileResponse]) error {
	summary, err := dir.Summary(ctx)
	if err != nil {
		return err
	}
	if err := stream.Send(&skerryv1.DownloadFileResponse{Part: &skerryv1.DownloadFileResponse_Header{Header: info}, Archive: summary, RunningExecutions: running}); err != nil {
		return err
	}
	out := bufio.NewWriterSize(downloadWriter{stream}, downloadChunk)
	if err := dir.Write(ctx, out); err != nil {
		return err
	}
	return out.Flush()
}

type downloadWriter struct {
	stream *connect.ServerStream[skerryv1.DownloadFileResponse]
}

func (w downloadWriter) Write(p []byte) (int, error) {
	for data := range slices.Chunk(p, downloadChunk) {
		if err := w.stream.Send(&skerryv1.DownloadFileResponse{Part: &skerryv1.DownloadFileResponse_Data{Data: data}}); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}
