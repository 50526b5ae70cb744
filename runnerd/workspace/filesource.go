package workspace

import (
	"context"
	"io"
	"path"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
)

// Content is an open file of a View.
type Content interface {
	io.ReadSeekCloser
	io.ReaderAt
}

// fileSource is what a View reads: a snapshot or the live directory. Only resolve
// follows symlinks, so the View can check protected names on the paths it passes.
type fileSource interface {
	resolve(ctx context.Context, p string, follow bool) (cas.Entry, string, error)
	// readDir returns entries in name order.
	readDir(ctx context.Context, dir located) ([]cas.Entry, error)
	// open also returns the entry that describes the opened content.
	open(ctx context.Context, file located) (Content, cas.Entry, error)
	// scan passes the content of each of the batch's files to b.file.
	scan(ctx context.Context, b *grepBatch) error
}

// snapshotSource reads a committed tree. Before the first commit, tree is zero.
type snapshotSource struct {
	reader *reader
	tree   cas.Digest
}

func (s snapshotSource) resolve(ctx context.Context, p string, follow bool) (cas.Entry, string, error) {
	store := s.reader.store
	switch {
	case s.tree.IsZero() && p == "":
		return cas.Entry{Type: cas.TypeDir, Mode: 0o700}, "", nil
	case s.tree.IsZero():
		return cas.Entry{}, "", problem.Missing("path", "no such file in the committed snapshot")
	case follow || p == "":
		return store.Resolve(ctx, s.tree, p)
	}
	_, parent, err := store.Resolve(ctx, s.tree, path.Dir(p))
	if err != nil {
		return cas.Entry{}, "", err
	}
	resolved := path.Join(parent, path.Base(p))
	entry, err := store.Lookup(ctx, s.tree, resolved)
	return entry, resolved, err
}

func (s snapshotSource) readDir(ctx context.Context, dir located) ([]cas.Entry, error) {
	if s.tree.IsZero() {
		return nil, nil
	}
	d, err := s.reader.store.ReadDir(ctx, dir.entry.Digest)
	if err != nil {
		return nil, err
	}
	return d.Entries, nil
}

func (s snapshotSource) open(ctx context.Context, file located) (Content, cas.Entry, error) {
	f, err := s.reader.store.OpenFile(ctx, file.entry)
	return f, file.entry, err
}

func (s snapshotSource) scan(ctx context.Context, b *grepBatch) error {
	skimmer := s.reader.skimmers.Get().(*cas.Skimmer)
	defer s.reader.skimmers.Put(skimmer)
	return b.skim(ctx, skimmer)
}
