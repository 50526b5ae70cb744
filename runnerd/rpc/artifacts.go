package rpc

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	keeper "skerry.internal/runnerd/artifacts"
	"skerry.internal/runnerd/internal/files/artifactdir"
	"skerry.internal/runnerd/internal/files/filelist"
	"skerry.internal/runnerd/internal/files/recipe"
	"skerry.internal/runnerd/transfer"
	"skerry.internal/runnerd/workspace"
)

// artifacts is ArtifactControlService.
type artifacts struct {
	name       string
	kept       *keeper.Keeper
	store      *cas.Store
	transfers  *transfer.Manager
	workspaces *workspace.Manager
	log        *slog.Logger
}

// KeepArtifacts implements ArtifactControlService.
func (s artifacts) KeepArtifacts(ctx context.Context, req *connect.Request[skerryv1.KeepArtifactsRequest]) (*connect.Response[skerryv1.KeepArtifactsResponse], error) {
	return answer(s.kept.Keep(ctx, req.Msg))
}

// PullArtifact implements ArtifactControlService.
func (s artifacts) PullArtifact(ctx context.Context, req *connect.Request[skerryv1.PullArtifactRequest]) (*connect.Response[skerryv1.PullArtifactResponse], error) {
	pin, err := keeper.Pin(req.Msg.GetVersionId())
	if err != nil {
		return nil, err
	}
	tree, err := cas.ParseDigest(req.Msg.GetTree())
	if err != nil || tree.IsZero() {
		return nil, problem.Invalid("tree", "call through a coordinator", "is not a digest")
	}
	if req.Msg.GetSource().GetRunner() == s.name { // another version has the same content
		return answer(&skerryv1.PullArtifactResponse{}, s.store.Pin(ctx, pin, tree))
	}
	route, n, err := s.transfers.PullPinned(ctx, pin, tree, req.Msg.GetSource())
	return answer(&skerryv1.PullArtifactResponse{Bytes: uint64(n), Route: route}, err)
}

// ListKeptArtifacts implements ArtifactControlService.
func (s artifacts) ListKeptArtifacts(ctx context.Context, req *connect.Request[skerryv1.ListKeptArtifactsRequest]) (*connect.Response[skerryv1.ListKeptArtifactsResponse], error) {
	versions, more, err := s.kept.List(ctx, req.Msg.GetAfter())
	return answer(&skerryv1.ListKeptArtifactsResponse{VersionIds: versions, More: more}, err)
}

// DropArtifacts implements ArtifactControlService.
func (s artifacts) DropArtifacts(ctx context.Context, req *connect.Request[skerryv1.DropArtifactsRequest]) (*connect.Response[skerryv1.DropArtifactsResponse], error) {
	return answer(&skerryv1.DropArtifactsResponse{}, s.kept.Drop(ctx, req.Msg.GetVersionIds()))
}

// OfferArtifact implements ArtifactControlService.
func (s artifacts) OfferArtifact(ctx context.Context, req *connect.Request[skerryv1.OfferArtifactRequest]) (*connect.Response[skerryv1.OfferArtifactResponse], error) {
	return answer(&skerryv1.OfferArtifactResponse{Peer: s.transfers.Address()}, s.kept.Check(ctx, req.Msg.GetVersionId()))
}

// ReadKeptArtifact implements ArtifactControlService.
func (s artifacts) ReadKeptArtifact(ctx context.Context, req *connect.Request[skerryv1.ReadKeptArtifactRequest]) (*connect.Response[skerryv1.ReadKeptArtifactResponse], error) {
	limit, err := limited("limit", req.Msg.GetLimit(), workspace.MaxPageLines, workspace.MaxPageLines)
	if err != nil {
		return nil, err
	}
	tree, entry, err := s.version(ctx, req.Msg.GetVersionId())
	if err == nil && entry.Type == cas.TypeDir {
		entry, err = s.store.Lookup(ctx, tree, artifactdir.ListingName)
	}
	if err != nil {
		return nil, err
	}
	file, err := s.store.OpenFile(ctx, entry)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	page, err := workspace.ReadContent(ctx, file, workspace.FileInfo("", entry), &skerryv1.ReadFileRequest{Offset: req.Msg.GetOffset(), Limit: uint32(limit), Encoding: req.Msg.GetEncoding(), Media: req.Msg.GetMedia()})
	return answer(&skerryv1.ReadKeptArtifactResponse{Page: page}, err)
}

// DownloadKeptArtifact implements ArtifactControlService.
func (s artifacts) DownloadKeptArtifact(ctx context.Context, req *connect.Request[skerryv1.DownloadKeptArtifactRequest], stream *connect.ServerStream[skerryv1.DownloadKeptArtifactResponse]) error {
	tree, entry, err := s.version(ctx, req.Msg.GetVersionId())
	if err == nil && req.Msg.GetChain() {
		entry, err = s.store.Lookup(ctx, tree, recipe.ChainName)
	}
	if err != nil {
		return err
	}
	send := func(data []byte) error { return stream.Send(&skerryv1.DownloadKeptArtifactResponse{Data: data}) }
	if entry.Type == cas.TypeDir {
		return artifactdir.Send(ctx, s.store, entry, req.Msg.GetOffset(), send)
	}
	if err := checkOffset(workspace.FileInfo("", entry), req.Msg.GetOffset()); err != nil {
		return err
	}
	file, err := s.store.OpenFile(ctx, entry)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	return sendFrom(file, req.Msg.GetOffset(), send)
}

// version returns the tree of a version that is kept here, and its file or directory.
func (s artifacts) version(ctx context.Context, id string) (tree cas.Digest, entry cas.Entry, err error) {
	if err = s.kept.Check(ctx, id); err != nil {
		return tree, entry, err
	}
	pin, _ := keeper.Pin(id) // Check has parsed the id
	if tree, err = s.store.PinnedTree(ctx, pin); err == nil {
		entry, err = s.kept.Entry(ctx, tree)
	}
	return tree, entry, err
}

func checkOffset(info *skerryv1.FileInfo, offset uint64) error {
	if offset > info.Size {
		return problem.Invalid("offset", "use an offset within the file", "%d is past the end at %d", offset, info.Size)
	}
	return nil
}

// sendFrom sends a file's bytes from an offset on, in pieces that are good until
// send returns.
func sendFrom(file io.ReadSeeker, offset uint64, send func([]byte) error) error {
	if _, err := file.Seek(int64(offset), io.SeekStart); err != nil {
		return err
	}
	buf := make([]byte, downloadChunk)
	for {
		n, err := io.ReadFull(file, buf)
		if n > 0 {
			if err := send(buf[:n]); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// PlaceArtifact implements ArtifactControlService. What is on another runner is
// brought here first, while the workspace stays free.
func (s artifacts) PlaceArtifact(ctx context.Context, req *connect.Request[skerryv1.PlaceArtifactRequest]) (*connect.Response[skerryv1.PlaceArtifactResponse], error) {
	tree, err := cas.ParseDigest(req.Msg.GetTree())
	if err != nil || tree.IsZero() {
		return nil, problem.Invalid("tree", "call through a coordinator", "is not a digest")
	}
	w, err := workspaceOf(ctx, s.workspaces, req.Header())
	if err != nil {
		return nil, err
	}
	// What is certain to fail fails before anything is brought.
	path, err := w.Check(workspace.Write{Path: "./" + req.Msg.GetPath(), IfExists: workspace.IfExistsOverwrite})
	if err != nil {
		return nil, err
	}
	if err := w.Admit(ctx); err != nil {
		return nil, err
	}
	lease := "artifact-in:" + rand.Text()
	if err := s.transfers.Bring(ctx, lease, tree, req.Msg.GetSource()); err != nil {
		return nil, err
	}
	defer func() {
		if err := s.store.EndLease(context.WithoutCancel(ctx), lease); err != nil && !errors.Is(err, cas.ErrNotFound) {
			s.log.Warn("tree of a copied artifact is kept for a while", "err", err)
		}
	}()
	entry, err := s.kept.Entry(ctx, tree)
	if err != nil {
		return nil, err
	}
	items, err := artifactdir.Placements(ctx, s.store, path, entry)
	if err != nil {
		return nil, err
	}
	var failure error
	file, snapshot, err := changeFile(ctx, w, req.Msg.GetConcurrent(), path, "artifact:"+req.Msg.GetVersionId(), func() error {
		if err := w.CatchUp(ctx); err != nil {
			return err
		}
		now := time.Now() // see package filetime
		for i := range items {
			items[i].Entry.MTime = now
		}
		errs, err := w.Place(ctx, items, req.Msg.GetIfExists() == workspace.IfExistsOverwrite)
		if err != nil {
			return err
		}
		failure = firstFailure(items, errs)
		return asked(errs[0]) // if only entries of a directory fail, the others must be committed
	})
	return answer(&skerryv1.PlaceArtifactResponse{File: file, Snapshot: snapshot}, cmp.Or(err, failure))
}

// firstFailure names the first entry of a directory that was not copied, or returns nil.
func firstFailure(items []workspace.Placement, errs []error) error {
	for i, err := range errs {
		if e, ok := errors.AsType[*problem.Error](err); ok && i > 0 {
			e.Message = fmt.Sprintf("%s: %s; the directory was copied only in part", filelist.Name(items[i].Path), e.Message)
		}
		if err != nil {
			return asked(err)
		}
	}
	return nil
}

// asked words a conflict by the parameter that settles it here.
func asked(err error) error {
	var e *problem.Error
	if errors.As(err, &e) && e.Reason == problem.FileConflict {
		e.Remedy = "set ifExists to overwrite (--if-exists), or choose another path"
	}
	return err
}
