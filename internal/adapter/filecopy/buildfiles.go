package filecopy

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"

	"skerry.internal/internal/format/makefile"
	"skerry.internal/proto/problem"
)

// maxFetches limits the Makefiles that a sync reads from the workspace, each with a call of its own.
const maxFetches = 16

var errTooManyFetches = errors.New("too many Makefiles differ from the local ones")

// readTargets reads the build files that the destination has after the copy. local and there are the synced directory.
func (pr *project) readTargets(ctx context.Context, local *Local, there *remote) *makefile.Targets {
	p, fetches := pr.planner, 0
	tree := mergedTree{project: pr, syncedLocal: local, syncedThere: there, isLocal: map[string]bool{}}
	tree.fetch = func(from *remote, file string) (io.ReadCloser, error) {
		fetches++
		if fetches > maxFetches {
			return nil, errTooManyFetches
		}
		return from.open(ctx, file)
	}
	buildFiles := map[string]bool{}
	for _, file := range pr.buildFilesAbove {
		buildFiles[file] = true
	}
	p.dest.top.walkDirs(".", func(dir string) {
		for name, n := range p.dest.top.at(dir).children {
			if makefile.IsBuildFile(name) && !n.isDir() {
				buildFiles[path.Join(pr.synced, dir, name)] = true
			}
		}
	})
	for _, s := range p.unchanged {
		tree.isLocal[s.path] = true
	}
	for _, s := range p.copies {
		tree.isLocal[s.path] = p.upload
		if makefile.IsBuildFile(path.Base(s.path)) && !s.from.isDir() {
			buildFiles[path.Join(pr.synced, s.path)] = true
		}
	}
	return makefile.Read(tree, slices.Collect(maps.Keys(buildFiles)))
}

// mergedTree has the project's files as the destination has them after the copy, and those that only the source has.
type mergedTree struct {
	*project
	syncedLocal *Local
	syncedThere *remote
	fetch       func(from *remote, file string) (io.ReadCloser, error)
	// isLocal says for each copied or unchanged file whether the local one has the content.
	isLocal map[string]bool
}

func (t mergedTree) Open(file string) (io.ReadCloser, error) {
	if !fs.ValidPath(file) { // it is outside the project
		return nil, fs.ErrInvalid
	}
	at, isSynced := relative(t.synced, file)
	switch {
	case isSynced:
		return t.openSynced(at)
	case t.planner.upload:
		return t.fetch(t.there, file)
	}
	return makefile.Dir{Root: t.local.dir}.Open(file)
}

func (t mergedTree) openSynced(at string) (io.ReadCloser, error) {
	isLocal, known := t.isLocal[at]
	if !known {
		isLocal = t.planner.dest.top.lacks(at) == t.planner.upload
	}
	if isLocal {
		return makefile.Dir{Root: t.syncedLocal.dir}.Open(at)
	}
	return t.fetch(t.syncedThere, at)
}

func (t mergedTree) Has(file string) bool {
	file, _ = t.targets.links.resolve(file)
	at, isSynced := relative(t.synced, file)
	if !isSynced { // only a file's neighbours are asked for, and no file outside is copied
		return false
	}
	return t.planner.source.top.at(at) != nil || t.planner.dest.top.at(at) != nil
}

// open reads a regular file below r's path.
func (r *remote) open(ctx context.Context, file string) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancel(ctx)
	d, err := OpenDownload(ctx, r.api, r.request(file))
	if err == nil {
		return abortableDownload{d, cancel}, nil
	}
	cancel()
	if p := problem.Of(err); p.GetReason() == problem.NotFound && p.GetField() == "path" {
		return nil, fs.ErrNotExist
	}
	return nil, err
}

// abortableDownload does not receive the rest of the file when it is closed.
type abortableDownload struct {
	*Download
	cancel context.CancelFunc
}

func (d abortableDownload) Close() error {
	d.cancel()
	d.Download.Close()
	return nil
}
