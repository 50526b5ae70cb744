// Package artifacts keeps the bytes of artifacts' versions on a runner: each file
// under a pin of its own in the content store, which outlives the workspace that
// it came from. Which versions there are is for the coordinators to know.
package artifacts

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/artifactdir"
	"skerry.internal/runnerd/workspace"
)

const (
	// pinPrefix stands before the id of a version.
	pinPrefix = "artifact:"
	// maxListed bounds one page of List, and the files of one Keep.
	maxListed = 10_000
	maxKept   = 50
)

// Keeper keeps versions. It owns neither the store nor the workspaces.
type Keeper struct {
	store      *cas.Store
	workspaces *workspace.Manager
}

// New makes a keeper.
func New(store *cas.Store, workspaces *workspace.Manager) *Keeper {
	return &Keeper{store: store, workspaces: workspaces}
}

// Pin is the name under which the store keeps a version.
func Pin(version string) (string, error) {
	if _, err := ids.Parse(ids.ArtifactVersion, version); err != nil {
		return "", problem.Invalid("versionId", "call through a coordinator", "is not an id of a version")
	}
	return pinPrefix + version, nil
}

// Keep keeps committed files and directories of a workspace as versions. What is wrong
// with one of them is told of that one.
func (k *Keeper) Keep(ctx context.Context, req *skerryv1.KeepArtifactsRequest) (*skerryv1.KeepArtifactsResponse, error) {
	if len(req.GetFiles()) > maxKept {
		return nil, problem.Limit("files", "50 files", "call again for the others")
	}
	w, err := k.workspaces.Get(ctx, req.GetWorkspace(), req.GetAgent(), req.GetEpoch())
	if err != nil {
		return nil, err
	}
	running := w.Running.IDs() // before the head, so that no commit falls between the two
	v, err := w.View(ctx, "")
	if err != nil {
		return nil, err
	}
	session, err := k.store.NewSession(ctx)
	if err != nil {
		return nil, err
	}
	defer session.End()
	out := &skerryv1.KeepArtifactsResponse{Snapshot: v.Digest(), RunningExecutions: running}
	for _, f := range req.GetFiles() {
		kept, err := k.keep(ctx, v, f, req.GetDirectories())
		var typed *problem.Error
		switch {
		case errors.As(err, &typed):
			kept = &skerryv1.KeptArtifact{Message: typed.Message, Problem: typed.Proto()}
		case err != nil:
			return nil, err
		}
		out.Files = append(out.Files, kept)
	}
	return out, nil
}

func (k *Keeper) keep(ctx context.Context, v *workspace.View, f *skerryv1.ArtifactToKeep, directories bool) (*skerryv1.KeptArtifact, error) {
	pin, err := Pin(f.GetVersionId())
	if err != nil {
		return nil, err
	}
	entry, resolved, err := v.Lookup(ctx, f.GetPath(), false)
	if err != nil {
		return nil, err
	}
	if entry.Type == cas.TypeDir && directories {
		return k.keepDirectory(ctx, pin, resolved, entry)
	}
	if entry.Type != cas.TypeFile {
		return nil, notRegular(resolved, entry)
	}
	out := &skerryv1.KeptArtifact{File: workspace.FileInfo(resolved, entry)}
	if out.MediaType, out.Preview, err = k.kind(ctx, resolved, entry); err != nil {
		return nil, err
	}
	entry.Name = artifactdir.ContentName
	entry.LinkGroup = 0
	tree, err := k.store.PutDirectory(ctx, &cas.Directory{Root: true, Entries: []cas.Entry{entry}})
	if err != nil {
		return nil, fmt.Errorf("make tree of artifact: %w", err)
	}
	out.Tree = tree.String()
	return out, k.store.Pin(ctx, pin, tree)
}

func notRegular(path string, entry cas.Entry) error {
	remedy := "name the symlink's target"
	if entry.Type == cas.TypeDir {
		remedy = "pack it into an archive"
	}
	e := problem.Invalid("paths", remedy, "%s is a %s, not a regular file", workspace.Display(path), entry.Type)
	e.Reason = problem.NotAFile
	return e
}

func (k *Keeper) kind(ctx context.Context, path string, entry cas.Entry) (media, preview string, err error) {
	file, err := k.store.OpenFile(ctx, entry)
	if err != nil {
		return "", "", err
	}
	defer func() { _ = file.Close() }()
	sniffed, text, err := workspace.Sniff(file)
	if err != nil {
		return "", "", err
	}
	media, preview = classify(path, sniffed, text)
	return media, preview, nil
}

// List gives the ids of the versions that are kept here, behind one.
func (k *Keeper) List(ctx context.Context, after string) (versions []string, more bool, err error) {
	pinned, err := k.store.Pinned(ctx)
	if err != nil {
		return nil, false, err
	}
	for _, p := range pinned {
		if id, ok := strings.CutPrefix(p.Name, pinPrefix); ok && !p.Lease && id > after {
			versions = append(versions, id)
		}
	}
	slices.Sort(versions)
	n := min(len(versions), maxListed)
	return versions[:n], n < len(versions), nil
}

// Drop lets go of versions; those that are not kept are no error.
func (k *Keeper) Drop(ctx context.Context, versions []string) error {
	for _, id := range versions {
		pin, err := Pin(id)
		if err != nil {
			return err
		}
		if err := k.store.Unpin(ctx, pin); err != nil && !errors.Is(err, cas.ErrNotFound) {
			return fmt.Errorf("drop version %s: %w", id, err)
		}
	}
	return nil
}

// Check reports an error unless the version is kept here.
func (k *Keeper) Check(ctx context.Context, version string) error {
	_, err := k.entry(ctx, version)
	return err
}

// Open opens a version's file, which the caller closes.
func (k *Keeper) Open(ctx context.Context, version string) (*cas.File, *skerryv1.FileInfo, error) {
	entry, err := k.entry(ctx, version)
	if err != nil {
		return nil, nil, err
	}
	file, err := k.store.OpenFile(ctx, entry)
	return file, workspace.FileInfo("", entry), err
}

func (k *Keeper) entry(ctx context.Context, version string) (cas.Entry, error) {
	pin, err := Pin(version)
	if err != nil {
		return cas.Entry{}, err
	}
	tree, err := k.store.PinnedTree(ctx, pin)
	if errors.Is(err, cas.ErrNotFound) {
		return cas.Entry{}, problem.Missing("versionId", "this runner does not keep that version")
	}
	if err != nil {
		return cas.Entry{}, err
	}
	return k.Entry(ctx, tree)
}

// Entry gives the file of a version's tree, which somebody keeps in the store.
func (k *Keeper) Entry(ctx context.Context, tree cas.Digest) (cas.Entry, error) {
	return k.store.Lookup(ctx, tree, artifactdir.ContentName)
}
