package remote

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"io"
	"path"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/apiretry"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const uploadChunk = 256 << 10

// WriteTar writes regular files as a tar archive.
func WriteTar(out io.Writer, files map[string][]byte) error {
	archive := tar.NewWriter(out)
	for name, data := range files {
		if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(data)), ModTime: time.Now().Truncate(time.Second)}); err != nil {
			return err
		}
		if _, err := archive.Write(data); err != nil {
			return err
		}
	}
	return archive.Close()
}

// rebase copies a tar archive, moving its entries below dir.
func rebase(out io.Writer, in io.Reader, dir string) error {
	from, to := tar.NewReader(in), tar.NewWriter(out)
	for {
		header, err := from.Next()
		if errors.Is(err, io.EOF) {
			return to.Close()
		} else if err != nil {
			return err
		}
		header.Name, header.Format = path.Join(dir, header.Name), tar.FormatPAX
		if header.Name == "." {
			continue
		}
		if err := to.WriteHeader(header); err != nil {
			return err
		}
		if _, err := io.Copy(to, from); err != nil {
			return err
		}
	}
}

func (w Workspace) download(ctx context.Context, name string, archive bool, use func(*skerryv1.FileInfo, io.Reader) error) error {
	return RetryIf(ctx, apiretry.Repeatable, func() error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stream, err := w.API.Files.DownloadFile(ctx, connect.NewRequest(&skerryv1.DownloadFileRequest{Workspace: w.At, Path: name, Archive: archive, Live: new(false), IncludeSensitive: w.sensitive}))
		if err != nil {
			return err
		}
		defer func() {
			cancel() // or Close would read the rest
			_ = stream.Close()
		}()
		if !stream.Receive() {
			return cmp.Or(stream.Err(), io.ErrUnexpectedEOF)
		}
		return use(stream.Msg().GetHeader(), &downloadReader{stream: stream})
	})
}

type downloadReader struct {
	stream *connect.ServerStreamForClient[skerryv1.DownloadFileResponse]
	rest   []byte
}

func (r *downloadReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if !r.stream.Receive() {
			return 0, cmp.Or(r.stream.Err(), io.EOF)
		}
		r.rest = r.stream.Msg().GetData()
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func (w Workspace) upload(ctx context.Context, header *skerryv1.UploadHeader, write func(io.Writer) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // aborts the upload if write fails
	header.Workspace, header.IfExists, header.Concurrent = w.At, "overwrite", new(true)
	out := &uploadWriter{stream: w.API.Files.UploadFile(ctx)}
	if out.stream.Send(&skerryv1.UploadFileRequest{Part: &skerryv1.UploadFileRequest_Header{Header: header}}) == nil {
		if err := write(out); err != nil && out.err == nil {
			return err
		}
	}
	_, err := out.stream.CloseAndReceive() // has the reason for a failed Send
	return err
}

type uploadWriter struct {
	stream *connect.ClientStreamForClient[skerryv1.UploadFileRequest, skerryv1.UploadFileResponse]
	err    error
}

func (w *uploadWriter) Write(p []byte) (int, error) {
	for chunk := range slices.Chunk(p, uploadChunk) {
		if w.err = w.stream.Send(&skerryv1.UploadFileRequest{Part: &skerryv1.UploadFileRequest_Data{Data: chunk}}); w.err != nil {
			return 0, w.err
		}
	}
	return len(p), nil
}
