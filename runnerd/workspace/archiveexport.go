package workspace

import (
	"archive/tar"
	"context"
	"io"
	"io/fs"
	"path"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Export is a directory of a snapshot, to be written as a tar archive.
type Export struct {
	view *View
	dir  cas.Entry
	path string
}

// Export takes a directory and its resolved path, as Lookup returns them.
func (v *View) Export(dir cas.Entry, resolved string) *Export {
	return &Export{view: v, dir: dir, path: resolved}
}

// Summary says what Write copies and leaves out.
func (ex *Export) Summary(ctx context.Context) (*skerryv1.ArchiveSummary, error) {
	s := &skerryv1.ArchiveSummary{}
	return s, ex.walk(ctx, s, func(_ string, x cas.Entry) error {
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
	err := ex.walk(ctx, &skerryv1.ArchiveSummary{}, func(name string, x cas.Entry) error {
		h := &tar.Header{Name: name, Mode: int64(x.Mode), ModTime: x.MTime, Format: tar.FormatGNU}
		switch x.Type {
		case cas.TypeDir:
			h.Typeflag = tar.TypeDir
		case cas.TypeSymlink:
			h.Typeflag, h.Linkname = tar.TypeSymlink, x.Target
		case cas.TypeFile:
			h.Typeflag, h.Size = tar.TypeReg, x.Size
		}
		if err := archive.WriteHeader(h); err != nil || h.Size == 0 {
			return err
		}
		file, err := ex.view.w.manager.store.OpenFile(ctx, x)
		if err != nil {
			return err
		}
		defer func() { _ = file.Close() }()
		_, err = file.WriteTo(archive)
		return err
	})
	if err != nil {
		return err
	}
	return archive.Close()
}

// walk visits what read calls may return, and records the rest in s.
func (ex *Export) walk(ctx context.Context, s *skerryv1.ArchiveSummary, visit func(name string, x cas.Entry) error) error {
	top := ex.dir
	if ex.view.Tree.IsZero() {
		top.Mode = 0o700
	}
	if err := visit(".", top); err != nil || ex.view.Tree.IsZero() {
		return err
	}
	m := ex.view.w.manager
	return m.store.Walk(ctx, ex.dir.Digest, "", func(name string, x cas.Entry) error {
		p := path.Join(ex.path, name)
		refusal := m.cfg.Floor.CheckRead("", p)
		if refusal == nil {
			return visit(name, x)
		}
		skip(s, p, x.Type.String(), refusal.Error())
		if x.Type == cas.TypeDir {
			return fs.SkipDir
		}
		return nil
	})
}
