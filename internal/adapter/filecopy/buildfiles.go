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

// targets reads the build files that the destination has after the copy.
func (p *planner) targets(ctx context.Context, local *Local, there *remote) *makefile.Targets {
	fetches := 0
	tree := mergedTree{planner: p, local: makefile.Dir{Root: local.dir}, isLocal: map[string]bool{}}
	tree.fetch = func(file string) (io.ReadCloser, error) {
		fetches++
		if fetches > maxFetches {
			return nil, errTooManyFetches
		}
		return there.open(ctx, file)
	}
	buildFiles := map[string]bool{}
	p.dest.top.walkDirs(".", func(dir string) {
		for name, n := range p.dest.top.at(dir).children {
			if makefile.IsBuildFile(name) && !n.isDir() {
				buildFiles[path.Join(dir, name)] = true
			}
		}
	})
	for _, s := range p.unchanged {
		tree.isLocal[s.path] = true
	}
	for _, s := range p.copies {
		tree.isLocal[s.path] = p.upload
		if makefile.IsBuildFile(path.Base(s.path)) && !s.from.isDir() {
			buildFiles[s.path] = true
		}
	}
	return makefile.Read(tree, slices.Collect(maps.Keys(buildFiles)))
}

// mergedTree has the destination's files as they are after the copy, and those that only the source has.
type mergedTree struct {
	planner *planner
	local   makefile.Dir
	fetch   func(file string) (io.ReadCloser, error)
	// isLocal says for each copied or unchanged file whether the local one has the content.
	isLocal map[string]bool
}

func (t mergedTree) Open(file string) (io.ReadCloser, error) {
	if !fs.ValidPath(file) { // it is outside the directory
		return nil, fs.ErrInvalid
	}
	isLocal, known := t.isLocal[file]
	if !known {
		isLocal = t.planner.dest.top.lacks(file) == t.planner.upload
	}
	if isLocal {
		return t.local.Open(file)
	}
	return t.fetch(file)
}

func (t mergedTree) Has(file string) bool {
	return t.planner.source.top.at(file) != nil || t.planner.dest.top.at(file) != nil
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

// walkNeeded visits the sources below dir, whose path is p, that a Makefile names. It includes ignored
// ones, such as data files, but reads only the ignored directories that a Makefile names too.
func (s side) walkNeeded(ctx context.Context, p string, dir *node, above scope, targets *makefile.Targets, visit func(p string, file *node)) {
	if dir.children == nil && targets.NeedsBelow(p) {
		dir = &node{mode: dir.mode} // the comparison's tree stays as it is
		_ = s.read(ctx, p, dir)     // a sync does not fail for a directory that it ignores
	}
	for name, child := range dir.children {
		switch at := path.Join(p, name); {
		case above.sensitive(name, child):
		case child.isDir():
			s.walkNeeded(ctx, at, child, above.enter(name), targets, visit)
		case child.mode.IsRegular() && targets.Needs(at) && !targets.Match(at):
			visit(at, child)
		}
	}
}
