package rpc

import (
	"cmp"
	"context"
	"encoding/base64"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/exec/rankcopy"
	"skerry.internal/runnerd/internal/tools/skillsets"
	"skerry.internal/runnerd/workspace"
)

const (
	maxWrite      = 8 << 20
	downloadChunk = 256 << 10
	maxListed     = 500
	// leaseWait is how long a write waits for what runs in the workspace.
	leaseWait = 10 * time.Second
)

type files struct {
	workspaces *workspace.Manager
	skillSets  skillsets.Cache
	queries    *execution.Queries
	copies     *rankcopy.Copies // may be nil
	// environments may be nil.
	environments *envmgr.Service
}

func viewOf(ctx context.Context, m *workspace.Manager, h http.Header, snapshot string) (*workspace.View, error) {
	w, err := workspaceOf(ctx, m, h)
	if err != nil {
		return nil, err
	}
	return w.View(ctx, snapshot)
}

// ListFiles implements FileService.
func (s files) ListFiles(ctx context.Context, req *connect.Request[skerryv1.ListFilesRequest]) (*connect.Response[skerryv1.ListFilesResponse], error) {
	limit, err := limited("limit", req.Msg.Limit, maxListed, maxListed)
	if err != nil {
		return nil, err
	}
	list := workspace.List{Path: req.Msg.Path, Recursive: req.Msg.Recursive, Limit: limit, SkipIgnored: req.Msg.GetSkipIgnored()}
	if req.Msg.Glob != "" {
		if list.Glob, err = workspace.ParseGlob("glob", req.Msg.Glob); err != nil {
			return nil, err
		}
		// A pattern with directories is about what lies below.
		list.Recursive = list.Recursive || strings.Contains(req.Msg.Glob, "/")
	}
	v, err := s.viewAt(ctx, req.Header(), req.Msg, req.Msg.PageToken, &list.Path)
	if err != nil {
		return nil, err
	}
	list.After = v.after
	found, more, err := v.List(ctx, list)
	if err != nil {
		return nil, v.explain(err)
	}
	out := &skerryv1.ListFilesResponse{Files: found, Snapshot: v.Digest(), RunningExecutions: v.running}
	if more {
		out.NextPageToken = pageToken(v.Digest(), found[len(found)-1])
	}
	v.locate(found...)
	return connect.NewResponse(out), nil
}

// A page token carries the snapshot too, so that all pages are of one.
func pageToken(snapshot string, last *skerryv1.FileInfo) string {
	p := last.RawPath
	if p == nil {
		p = []byte(last.Path)
	}
	return pageTokenAt(snapshot, string(p))
}

func pageTokenAt(snapshot, place string) string {
	return cmp.Or(snapshot, livePage) + "/" + base64.RawURLEncoding.EncodeToString([]byte(place))
}

func parsePage(token, snapshot string) (after, fixed string, err error) {
	if token == "" {
		return "", snapshot, nil
	}
	bad := problem.Invalid("pageToken", "pass nextPageToken unchanged", "is not valid")
	const digestLen = len("sha256:") + 64
	source, place, ok := strings.Cut(token, "/")
	if !ok || (len(source) != digestLen && source != livePage) {
		return "", "", bad
	}
	p, err := base64.RawURLEncoding.DecodeString(place)
	if err != nil || len(p) > workspace.MaxPath*2 {
		return "", "", bad
	}
	return string(p), source, nil
}

// ReadFile implements FileService.
func (s files) ReadFile(ctx context.Context, req *connect.Request[skerryv1.ReadFileRequest]) (*connect.Response[skerryv1.ReadFileResponse], error) {
	limit, err := limited("limit", req.Msg.Limit, workspace.MaxPageLines, workspace.MaxPageLines)
	if err != nil {
		return nil, err
	}
	v, err := s.viewAt(ctx, req.Header(), req.Msg, "", &req.Msg.Path)
	if err != nil {
		return nil, err
	}
	req.Msg.Limit = uint32(limit)
	page, err := v.Read(ctx, req.Msg)
	if err != nil {
		return nil, v.explain(err)
	}
	v.locate(page.File)
	page.RunningExecutions = v.running
	return connect.NewResponse(page), nil
}

// DownloadFile implements FileService.
func (s files) DownloadFile(ctx context.Context, req *connect.Request[skerryv1.DownloadFileRequest], stream *connect.ServerStream[skerryv1.DownloadFileResponse]) error {
	v, err := s.readView(ctx, req.Header(), req.Msg, "")
	if err != nil {
		return err
	}
	if req.Msg.Manifest || len(req.Msg.Entries) > 0 {
		return downloadPart(ctx, v, req.Msg, stream)
	}
	if req.Msg.Archive {
		if req.Msg.Offset != 0 {
			return problem.Invalid("offset", "leave it out", "does not apply to an archive")
		}
		if dir, at, err := v.Lookup(ctx, req.Msg.Path, true); err == nil && dir.Type == cas.TypeDir {
			return downloadArchive(ctx, v.Export(dir, at), workspace.FileInfo(at, dir), v.running, stream)
		}
	}
	file, info, err := v.OpenContent(ctx, req.Msg.Path)
	if err != nil {
		return v.explain(err)
	}
	defer func() { _ = file.Close() }()
	if err := checkOffset(info, req.Msg.Offset); err != nil {
		return err
	}
	if err := stream.Send(&skerryv1.DownloadFileResponse{Part: &skerryv1.DownloadFileResponse_Header{Header: info}, RunningExecutions: v.running}); err != nil {
		return err
	}
	return sendFrom(file, req.Msg.Offset, func(data []byte) error {
		return stream.Send(&skerryv1.DownloadFileResponse{Part: &skerryv1.DownloadFileResponse_Data{Data: data}})
	})
}

// FileHistory implements FileService.
func (s files) FileHistory(ctx context.Context, req *connect.Request[skerryv1.FileHistoryRequest]) (*connect.Response[skerryv1.FileHistoryResponse], error) {
	limit, err := limited("limit", req.Msg.Limit, 50, 1000)
	if err != nil {
		return nil, err
	}
	w, err := workspaceOf(ctx, s.workspaces, req.Header())
	if err != nil {
		return nil, err
	}
	found, next, err := w.FileHistory(ctx, req.Msg.Path, req.Msg.PageToken, limit)
	return answer(&skerryv1.FileHistoryResponse{Revisions: found, NextPageToken: next}, err)
}
