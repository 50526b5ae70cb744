package filecopy

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Files has the calls of a FileServiceClient that a copy needs.
type Files interface {
	UploadFile(context.Context) *connect.ClientStreamForClient[skerryv1.UploadFileRequest, skerryv1.UploadFileResponse]
	DownloadFile(context.Context, *connect.Request[skerryv1.DownloadFileRequest]) (*connect.ServerStreamForClient[skerryv1.DownloadFileResponse], error)
	FileHistory(context.Context, *connect.Request[skerryv1.FileHistoryRequest]) (*connect.Response[skerryv1.FileHistoryResponse], error)
}

// FilesAPI returns a client that asks for no compression, which is slower than most networks.
func FilesAPI(doer connect.HTTPClient, base string, o connect.ClientOption) Files {
	return skerryv1connect.NewFileServiceClient(doer, base, o, connect.WithAcceptCompression("gzip", nil, nil))
}

// Upload sends content. If reading it fails, nothing is committed.
func Upload(ctx context.Context, api Files, header *skerryv1.UploadHeader, content io.Reader) (*skerryv1.UploadFileResponse, error) {
	res, err := instanceio.Send(ctx, api.UploadFile, &skerryv1.UploadFileRequest{Part: &skerryv1.UploadFileRequest_Header{Header: header}}, content,
		func(data []byte) *skerryv1.UploadFileRequest {
			return &skerryv1.UploadFileRequest{Part: &skerryv1.UploadFileRequest_Data{Data: data}}
		})
	if changed := changedFile(err); changed != nil {
		return nil, changed
	}
	return res, err
}

// Upload sends the archive, and writes the files' content to progress as well. If a large file
// changes, that goes to Skipped, and the upload starts again without it.
func (p *Packer) Upload(ctx context.Context, api Files, header *skerryv1.UploadHeader, progress io.Writer) (*skerryv1.UploadFileResponse, error) {
	for {
		skipped := len(p.Skipped)
		archive := instanceio.Pipe(func(w io.Writer) error { return p.Pack(w, progress) })
		res, err := Upload(ctx, api, header, archive)
		_ = archive.Close()
		changed := changedFile(err)
		if changed == nil {
			return res, err
		}
		p.Skipped = append(p.Skipped[:skipped], changed)
		p.entries = slices.DeleteFunc(p.entries, func(e entry) bool { return e.local == changed.Path })
	}
}

// Download reads the data that follows the header of a DownloadFile stream.
type Download struct {
	Info    *skerryv1.FileInfo
	Archive *skerryv1.ArchiveSummary // nil for a file
	// Running are the executions whose changes the data may lack.
	Running []string

	// workspace is the id of the workspace, if the coordinator has sent it.
	workspace string
	stream    *connect.ServerStreamForClient[skerryv1.DownloadFileResponse]
	rest      []byte
}

// OpenDownload waits for the header. The caller must Close the result.
func OpenDownload(ctx context.Context, api Files, req *skerryv1.DownloadFileRequest) (*Download, error) {
	d, _, err := openDownload(ctx, api, req)
	return d, err
}

// openDownload returns the workspace's id with the runner's errors too.
func openDownload(ctx context.Context, api Files, req *skerryv1.DownloadFileRequest) (_ *Download, workspace string, _ error) {
	stream, err := api.DownloadFile(ctx, connect.NewRequest(req))
	if err != nil {
		return nil, "", err
	}
	received := stream.Receive()
	workspace = stream.ResponseHeader().Get(skerryv1.HeaderWorkspace)
	if !received || stream.Msg().GetHeader() == nil {
		_ = stream.Close()
		return nil, workspace, cmp.Or(stream.Err(), fmt.Errorf("%s: the download has no header", req.Path))
	}
	first := stream.Msg()
	return &Download{Info: first.GetHeader(), Archive: first.Archive, Running: first.RunningExecutions, workspace: workspace, stream: stream}, workspace, nil
}

// Close ends the stream.
func (d *Download) Close() { _ = d.stream.Close() }

// Read implements io.Reader.
func (d *Download) Read(p []byte) (int, error) {
	for len(d.rest) == 0 {
		if !d.stream.Receive() {
			return 0, cmp.Or(d.stream.Err(), io.EOF)
		}
		d.rest = d.stream.Msg().GetData()
	}
	n := copy(p, d.rest)
	d.rest = d.rest[n:]
	return n, nil
}

// CopyTo writes the file to w and checks its digest, or the size of a live file.
func (d *Download) CopyTo(w io.Writer) error {
	sum := sha256.New()
	switch n, err := io.Copy(io.MultiWriter(w, sum), d); {
	case err != nil:
		return err
	case uint64(n) != d.Info.Size:
		return fmt.Errorf("%s: received %d of %d bytes; the download is damaged or incomplete", d.Info.Path, n, d.Info.Size)
	}
	if got := fmt.Sprintf("sha256:%x", sum.Sum(nil)); d.Info.Digest != "" && got != d.Info.Digest {
		return fmt.Errorf("%s: received %s, not %s; the download is damaged or incomplete", d.Info.Path, got, d.Info.Digest)
	}
	return nil
}

// DownloadArtifact streams a version to w and checks its digest.
func DownloadArtifact(ctx context.Context, api skerryv1connect.ArtifactServiceClient, sel *skerryv1.ArtifactSelector, w io.Writer) (*skerryv1.ArtifactVersion, error) {
	stream, err := api.DownloadArtifact(ctx, connect.NewRequest(&skerryv1.DownloadArtifactRequest{Artifact: sel}))
	if err != nil {
		return nil, err
	}
	defer func() { _ = stream.Close() }()
	sum := sha256.New()
	var v *skerryv1.ArtifactVersion
	for stream.Receive() {
		if h := stream.Msg().GetHeader(); h != nil {
			v = h
			continue
		}
		sum.Write(stream.Msg().GetData())
		if _, err := w.Write(stream.Msg().GetData()); err != nil {
			return nil, err
		}
	}
	if err := stream.Err(); err != nil {
		return nil, err
	}
	if got := fmt.Sprintf("sha256:%x", sum.Sum(nil)); v == nil || got != v.Digest {
		return nil, fmt.Errorf("received %s, not %s; the download is damaged or incomplete", got, v.GetDigest())
	}
	return v, nil
}
