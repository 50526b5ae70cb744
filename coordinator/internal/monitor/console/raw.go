package console

import (
	"cmp"
	"mime"
	"net/http"
	"path"
	"strconv"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// rawPolicy lets an SVG image style itself, and nothing else.
const rawPolicy = "sandbox; default-src 'none'; style-src 'unsafe-inline'; img-src data:; frame-ancestors 'none'"

func rawFile(w http.ResponseWriter, v *visit) error {
	p, err := placeOf(v)
	if err != nil {
		return err
	}
	stream, err := v.api.files.DownloadFile(v.Context(),
		connect.NewRequest(&skerryv1.DownloadFileRequest{Workspace: p.selector(), Snapshot: p.Snapshot, Path: p.Path, Live: new(false)}))
	if err != nil {
		return err
	}
	return download(w, stream, func(first *skerryv1.DownloadFileResponse) (string, uint64) {
		return p.Path, first.GetHeader().GetSize()
	})
}

func rawArtifact(w http.ResponseWriter, v *visit) error {
	selector, err := artifactSelector(v)
	if err != nil {
		return err
	}
	stream, err := v.api.artifacts.DownloadArtifact(v.Context(), connect.NewRequest(&skerryv1.DownloadArtifactRequest{Artifact: selector}))
	if err != nil {
		return err
	}
	return download(w, stream, func(first *skerryv1.DownloadArtifactResponse) (string, uint64) {
		name := first.GetHeader().GetOrigin().GetPath()
		if first.GetHeader().GetPreview() == skerryv1.PreviewDirectory {
			name += ".tar"
		}
		return name, first.GetHeader().GetSize()
	})
}

// download sends an agent's bytes as an attachment, so that a browser never opens them
// as a page of the console. The length lets the browser detect an interrupted stream.
func download[Res any, P interface {
	*Res
	GetData() []byte
}](w http.ResponseWriter, stream *connect.ServerStreamForClient[Res], describe func(*Res) (name string, size uint64)) error {
	defer func() { _ = stream.Close() }()
	if !stream.Receive() {
		return cmp.Or[error](stream.Err(), problem.Missing("path", "no content"))
	}
	name, size := describe(stream.Msg())
	h := w.Header()
	h.Set("Content-Security-Policy", rawPolicy)
	h.Set("Content-Type", cmp.Or(imageTypes[strings.ToLower(path.Ext(name))], "application/octet-stream"))
	h.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": path.Base(name)}))
	h.Set("Content-Length", strconv.FormatUint(size, 10))
	for writing := true; writing && stream.Receive(); {
		_, err := w.Write(P(stream.Msg()).GetData())
		writing = err == nil
	}
	return nil
}
