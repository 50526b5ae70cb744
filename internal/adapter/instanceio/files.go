package instanceio

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Types of an InstanceFile.
const (
	File      = "file"
	Directory = "directory"
	Symlink   = "symlink"
)

// chunk is below the default request limit of common proxies.
const chunk = 512 << 10

// Files reads and writes the files of one instance.
type Files struct {
	API      skerryv1connect.InstanceFileServiceClient
	Instance string
	// User is empty for the API's defaults.
	User string
	// AsRoot accesses the files as root. User still owns what is written.
	AsRoot bool
}

// FilesAPI returns a client that asks for no compression, which makes downloads ten times slower.
func FilesAPI(doer connect.HTTPClient, base string, o connect.ClientOption) skerryv1connect.InstanceFileServiceClient {
	return skerryv1connect.NewInstanceFileServiceClient(doer, base, o, connect.WithAcceptCompression("gzip", nil, nil))
}

// Stat describes what a path leads to. The result's name is the absolute path.
func (f Files) Stat(ctx context.Context, path string) (*skerryv1.InstanceFile, error) {
	res, err := f.API.ListInstanceFiles(ctx, connect.NewRequest(&skerryv1.ListInstanceFilesRequest{InstanceId: f.Instance, User: f.User, AsRoot: f.AsRoot, Path: path, Limit: 1}))
	if err != nil {
		return nil, err
	}
	return res.Msg.File, nil
}

// List describes a path with all of its entries.
func (f Files) List(ctx context.Context, path string) (*skerryv1.ListInstanceFilesResponse, error) {
	return f.Walk(ctx, path, 1, math.MaxInt)
}

// Walk is List for depth levels. The result is truncated once it exceeds most bytes.
func (f Files) Walk(ctx context.Context, path string, depth uint32, most int) (*skerryv1.ListInstanceFilesResponse, error) {
	all := &skerryv1.ListInstanceFilesResponse{}
	for req := (&skerryv1.ListInstanceFilesRequest{InstanceId: f.Instance, User: f.User, AsRoot: f.AsRoot, Path: path, Limit: 10000, Depth: depth}); ; {
		res, err := f.API.ListInstanceFiles(ctx, connect.NewRequest(req))
		if err != nil {
			return nil, err
		}
		all.File, all.Entries = res.Msg.File, append(all.Entries, res.Msg.Entries...)
		if !res.Msg.Truncated || len(res.Msg.Entries) == 0 {
			return all, nil
		}
		if most -= proto.Size(res.Msg); most < 0 {
			all.Truncated = true
			return all, nil
		}
		req.After = all.Entries[len(all.Entries)-1].Name
	}
}

// Open streams a file, or with archive a directory's content as an untrusted tar archive.
// The caller closes the result.
func (f Files) Open(ctx context.Context, path string, archive bool) (io.ReadCloser, error) {
	return f.Download(ctx, &skerryv1.DownloadInstanceFileRequest{InstanceId: f.Instance, User: f.User, AsRoot: f.AsRoot, Path: path, Archive: archive})
}

// Download is Open for a complete request.
func (f Files) Download(ctx context.Context, req *skerryv1.DownloadInstanceFileRequest) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancel(ctx)
	stream, err := f.API.DownloadInstanceFile(ctx, connect.NewRequest(req))
	if err != nil {
		cancel()
		return nil, err
	}
	d := &download{stream: stream, cancel: cancel}
	if _, err := d.Read(nil); err != nil && !errors.Is(d.err, io.EOF) {
		_ = d.Close()
		return nil, err
	}
	return d, nil
}

type download struct {
	stream *connect.ServerStreamForClient[skerryv1.DownloadInstanceFileResponse]
	cancel context.CancelFunc
	rest   []byte
	err    error
}

// Read implements io.Reader.
func (d *download) Read(p []byte) (int, error) {
	for len(d.rest) == 0 && d.err == nil {
		if d.stream.Receive() {
			d.rest = d.stream.Msg().Data
		} else {
			d.err = cmp.Or(d.stream.Err(), io.EOF)
		}
	}
	n := copy(p, d.rest)
	d.rest = d.rest[n:]
	return n, d.err
}

// Close implements io.Closer.
func (d *download) Close() error {
	d.cancel() // closing would read the rest
	return d.stream.Close()
}

// Write writes content as header describes, and returns its size. It fills in the instance
// and the user.
func (f Files) Write(ctx context.Context, header *skerryv1.WriteInstanceFileRequest, content io.Reader) (uint64, error) {
	res, err := f.Upload(ctx, header, content)
	return res.GetSize(), err
}

// Upload is Write with the whole response.
func (f Files) Upload(ctx context.Context, header *skerryv1.WriteInstanceFileRequest, content io.Reader) (*skerryv1.UploadInstanceFileResponse, error) {
	header = proto.CloneOf(header)
	header.InstanceId, header.User, header.AsRoot = f.Instance, f.User, f.AsRoot
	var err error
	if header.Data, err = io.ReadAll(io.LimitReader(content, chunk)); err != nil {
		return nil, fmt.Errorf("read input: %w", err)
	}
	if len(header.Data) < chunk {
		res, err := f.API.WriteInstanceFile(ctx, connect.NewRequest(header))
		if err != nil {
			return nil, err
		}
		return &skerryv1.UploadInstanceFileResponse{Size: res.Msg.Size, Path: res.Msg.Path}, nil
	}
	return Send(ctx, f.API.UploadInstanceFile, &skerryv1.UploadInstanceFileRequest{Header: header}, content,
		func(data []byte) *skerryv1.UploadInstanceFileRequest {
			return &skerryv1.UploadInstanceFileRequest{Data: data}
		})
}

// Send streams first and then content. If reading fails, it breaks the stream, so that the
// server does not take a part for the whole.
func Send[Req, Res any](ctx context.Context, open func(context.Context) *connect.ClientStreamForClient[Req, Res], first *Req, content io.Reader, part func([]byte) *Req) (*Res, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream := open(ctx)
	// After a failed send, the response has the cause.
	for more := stream.Send(first) == nil; more; {
		data, err := io.ReadAll(io.LimitReader(content, chunk))
		if err != nil {
			return nil, fmt.Errorf("read input: %w", err)
		}
		// A short read was the end. Reading a terminal again would wait for another end of file.
		more = len(data) > 0 && stream.Send(part(data)) == nil && len(data) == chunk
	}
	res, err := stream.CloseAndReceive()
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// Pipe returns what produce writes. Closing the result waits for produce.
func Pipe(produce func(io.Writer) error) io.ReadCloser {
	r, w := io.Pipe()
	p := pipe{r, make(chan struct{})}
	go func() {
		defer close(p.done)
		w.CloseWithError(produce(w))
	}()
	return p
}

type pipe struct {
	*io.PipeReader
	done chan struct{}
}

// Close implements io.Closer.
func (p pipe) Close() error {
	defer func() { <-p.done }()
	return p.PipeReader.Close()
}
