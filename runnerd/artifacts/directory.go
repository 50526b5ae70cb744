package artifacts

import (
	"context"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/artifactdir"
	"skerry.internal/runnerd/internal/files/filelist"
	"skerry.internal/runnerd/workspace"
)

// maxLeftOut limits the sensitive paths of a directory that are named.
const maxLeftOut = 5

func (k *Keeper) keepDirectory(ctx context.Context, pin, path string, entry cas.Entry) (*skerryv1.KeptArtifact, error) {
	if path == "" || path == "." {
		e := problem.Invalid("paths", "name a file or directory in it", "the whole workspace cannot be an artifact")
		e.Reason = problem.NotAFile
		return nil, e
	}
	if err := (workspace.Floor{}).CheckWrite("paths", path); err != nil {
		return nil, err
	}
	out := &skerryv1.KeptArtifact{File: workspace.FileInfo(path, entry), MediaType: "application/x-tar", Preview: skerryv1.PreviewDirectory}
	dir, leftOut, err := artifactdir.Normalize(ctx, k.store, path, entry)
	if err != nil {
		return nil, err
	}
	for _, name := range leftOut[:min(len(leftOut), maxLeftOut)] {
		out.LeftOut = append(out.LeftOut, filelist.Name(name))
	}
	if out.File.Digest, out.File.Size, err = artifactdir.Sum(ctx, k.store, dir); err != nil {
		return nil, err
	}
	listing, err := artifactdir.PutListing(ctx, k.store, dir)
	if err != nil {
		return nil, err
	}
	dir.Name = artifactdir.ContentName
	tree, err := k.store.PutDirectory(ctx, &cas.Directory{Root: true, Entries: []cas.Entry{dir, listing}})
	if err != nil {
		return nil, err
	}
	out.Tree = tree.String()
	return out, k.store.Pin(ctx, pin, tree)
}
