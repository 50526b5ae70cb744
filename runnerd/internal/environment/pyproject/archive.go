package pyproject

import (
	"archive/tar"
	"cmp"
	"context"
	"io"
	"strings"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// archiveTime makes the archives of equal projects equal. Wheels cannot store times before 1980.
var archiveTime = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

// Archive writes a tar file with the project in "project/" and the names of omitted data in "omitted".
// The .git of a directory above it is in "repository/", with the project's path in "subdirectory".
func (p *Project) Archive(ctx context.Context, to io.Writer) error {
	w := tar.NewWriter(to)
	if err := writeText(w, "omitted", strings.Join(p.omitted, "\n")); err != nil {
		return err
	}
	if p.manifest != "" {
		if err := writeText(w, "project/pyproject.toml", p.manifest); err != nil {
			return err
		}
	}
	if err := p.writeAll(ctx, w, "project/"); err != nil {
		return err
	}
	if r := p.repository; r != nil {
		if err := cmp.Or(writeText(w, "subdirectory", strings.TrimPrefix(p.Dir, r.Dir+"/")), r.writeAll(ctx, w, "repository/")); err != nil {
			return err
		}
	}
	return w.Close()
}

func (p *Project) writeAll(ctx context.Context, w *tar.Writer, dir string) error {
	for _, f := range p.files {
		if err := p.write(ctx, w, dir, f); err != nil {
			return err
		}
	}
	return nil
}

func writeText(w *tar.Writer, name, text string) error {
	if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(text)), ModTime: archiveTime}); err != nil {
		return err
	}
	_, err := io.WriteString(w, text)
	return err
}

func (p *Project) write(ctx context.Context, w *tar.Writer, dir string, f *skerryv1.FileInfo) error {
	h := &tar.Header{Name: dir + p.relative(f), Typeflag: tar.TypeDir, Mode: 0o755, ModTime: archiveTime}
	if f.Type == "dir" {
		return w.WriteHeader(h)
	}
	// A link to a small file, such as ../README.md, becomes a copy.
	content, info, err := p.view.Open(ctx, rawPath(f))
	if err == nil {
		defer func() { _ = content.Close() }()
	}
	if f.Type == "symlink" && (err != nil || info.Size > 1<<20 && !p.flat) {
		h.Typeflag, h.Linkname = tar.TypeSymlink, f.SymlinkTarget
		return w.WriteHeader(h)
	}
	if err != nil {
		return err
	}
	h.Typeflag, h.Size, h.Mode = tar.TypeReg, int64(info.Size), int64(0o644|info.Mode&0o111)
	if err := w.WriteHeader(h); err != nil {
		return err
	}
	_, err = io.Copy(w, content)
	return err
}
