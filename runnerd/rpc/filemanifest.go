package rpc

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
)

// downloadPart sends a directory's manifest, or an archive of some of its entries.
func downloadPart(ctx context.Context, v fileView, req *skerryv1.DownloadFileRequest, stream *connect.ServerStream[skerryv1.DownloadFileResponse]) error {
	switch {
	case req.Offset != 0:
		return problem.Invalid("offset", "leave it out", "does not apply to a directory")
	case req.Manifest && (req.Archive || len(req.Entries) > 0 || req.GetLive()):
		return problem.Invalid("manifest", "leave out archive and entries, and set live to false", "excludes archive, entries and live")
	case !req.Manifest && !req.Archive:
		return problem.Invalid("entries", "set archive, or leave it out", "applies only to an archive")
	}
	dir, at, err := v.Lookup(ctx, req.Path, true)
	if err != nil {
		return v.explain(err)
	}
	if dir.Type != cas.TypeDir {
		return problem.New(connect.CodeFailedPrecondition, problem.NotAFile, "name a directory", "%s is a %s, not a directory", workspace.Display(at), dir.Type)
	}
	export, info := v.Export(dir, at), workspace.FileInfo(at, dir)
	if !req.Manifest {
		if err := export.Select(ctx, req.Entries); err != nil {
			return err
		}
		return downloadArchive(ctx, export, info, v.running, stream)
	}
	header := &skerryv1.DownloadFileResponse{Part: &skerryv1.DownloadFileResponse_Header{Header: info}, RunningExecutions: v.running, Snapshot: v.Digest()}
	if err := stream.Send(header); err != nil {
		return err
	}
	return export.Manifest(ctx, req.SkipIgnored, stream.Send)
}
