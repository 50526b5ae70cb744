package workspace

import (
	"archive/tar"
	"cmp"
	"context"
	"io"
	"path"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Export is a directory of a view, to be written as a tar archive.
type Export struct {
	view *View
	dir  cas.Entry
	path string
	// selected, if set, replaces the walk. Its paths are relative to path.
	selected []located
}

// Export takes a directory and its resolved path, as Lookup returns them.
func (v *View) Export(dir cas.Entry, resolved string) *Export {
	return &Export{view: v, dir: dir, path: resolved}
}

// Summary says what Write copies and leaves out.
func (ex *Export) Summary(ctx context.Context) (*skerryv1.ArchiveSummary, error) {
	s := &skerryv1.ArchiveSummary{}
	return s, ex.each(ctx, s, func(_ string, x cas.Entry) error {
		s.Entries++
		if x.Type == cas.TypeFile {
			s.FileBytes += uint64(x.Size)
		}
		return nil
	})
}

// Write writes the archive: "." first, and parents before their children.
func (ex *Export) Write(ctx context.Context, w io.Writer) error {
	archive := tar.NewWriter(w)
	err := ex.each(ctx, &skerryv1.ArchiveSummary{}, func(name string, x cas.Entry) error {
		if x.Type != cas.TypeFile {
			return archive.WriteHeader(ex.header(name, x))
		}
		file, x, err := ex.view.source().open(ctx, located{path.Join(ex.path, name), x})
		if ex.view.live && unreadable(err) {
			return nil
		} else if err != nil {
			return err
		}
		defer func() { _ = file.Close() }()
		if err := archive.WriteHeader(ex.header(name, x)); err != nil {
			return err
		}
		_, err = io.Copy(archive, file)
		return err
	})
	if err != nil {
		return err
	}
	return archive.Close()
}

func (ex *Export) header(name string, x cas.Entry) *tar.Header {
	h := &tar.Header{Name: name, Mode: int64(x.Mode), ModTime: x.MTime, Format: tar.FormatGNU}
	if ex.selected == nil && x.Type != cas.TypeSymlink { // the receiver has no manifest, and needs fractions of seconds to order the entries
		h.Format = tar.FormatPAX
	}
	switch x.Type {
	case cas.TypeDir:
		h.Typeflag = tar.TypeDir
	case cas.TypeSymlink:
		h.Typeflag, h.Linkname = tar.TypeSymlink, x.Target
	case cas.TypeFile:
		h.Typeflag, h.Size = tar.TypeReg, x.Size
	}
	return h
}

// Select limits the archive to the named entries. It follows no symlink.
func (ex *Export) Select(ctx context.Context, names [][]byte) error {
	dirs := map[string][]cas.Entry{}
	for _, name := range names {
		p, err := CleanPath("entries", string(name))
		if err == nil {
			err = ex.view.floor().CheckRead("entries", path.Join(ex.path, p))
		}
		if err != nil {
			return err
		}
		x, err := ex.find(ctx, dirs, p)
		if err != nil {
			return err
		}
		ex.selected = append(ex.selected, located{cmp.Or(p, "."), x})
	}
	return nil
}

// find looks up a clean path. dirs has the directories that were read so far.
func (ex *Export) find(ctx context.Context, dirs map[string][]cas.Entry, p string) (cas.Entry, error) {
	if p == "" || p == "." {
		return ex.dir, nil
	}
	above := path.Dir(p)
	if _, ok := dirs[above]; !ok {
		parent, err := ex.find(ctx, dirs, above)
		if err == nil && parent.Type == cas.TypeDir {
			dirs[above], err = ex.view.source().readDir(ctx, located{path.Join(ex.path, above), parent})
		}
		if err != nil {
			return cas.Entry{}, err
		}
	}
	x, ok := findEntry(dirs[above], path.Base(p))
	if !ok {
		return x, problem.Missing("entries", "the directory has no entry %q", clip(p))
	}
	return x, nil
}

func (ex *Export) each(ctx context.Context, s *skerryv1.ArchiveSummary, visit func(name string, x cas.Entry) error) error {
	if ex.selected == nil {
		return ex.walk(ctx, s, ".", ex.dir, visit)
	}
	for _, x := range ex.selected {
		if err := visit(x.path, x.entry); err != nil {
			return err
		}
	}
	return nil
}

// walk visits x and what read calls may return below it, and records the rest in s.
func (ex *Export) walk(ctx context.Context, s *skerryv1.ArchiveSummary, name string, x cas.Entry, visit func(name string, x cas.Entry) error) error {
	if err := visit(name, x); err != nil || x.Type != cas.TypeDir {
		return err
	}
	dir := path.Join(ex.path, name)
	entries, err := ex.view.source().readDir(ctx, located{dir, x})
	if err != nil {
		return err
	}
	for _, e := range entries {
		p := path.Join(dir, e.Name)
		if refusal := ex.view.floor().CheckRead("", p); refusal != nil {
			skip(s, p, e.Type.String(), refusal.Error())
		} else if err := ex.walk(ctx, s, path.Join(name, e.Name), e, visit); err != nil {
			return err
		}
	}
	return nil
}
