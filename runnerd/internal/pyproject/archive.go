package pyproject

import (
	"archive/tar"
	"context"
	"io"
	"strings"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// archiveTime makes the archives of equal projects equal. Wheels cannot store times before 1980.
var archiveTime = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

// Archive writes a tar file with the project in "project/" and the names of omitted data in "omitted".
func (p *Project) Archive(ctx context.Context, to io.Writer) error {
	w := tar.NewWriter(to)
	omitted := strings.Join(p.omitted, "\n")
	if err := w.WriteHeader(&tar.Header{Name: "omitted", Mode: 0o644, Size: int64(len(omitted)), ModTime: archiveTime}); err != nil {
		return err
	}
	if _, err := io.WriteString(w, omitted); err != nil {
		return err
	}
	for _, f := range p.files {
		if err := p.write(ctx, w, f); err != nil {
			return err
		}
	}
	return w.Close()
}

func (p *Project) write(ctx context.Context, w *tar.Writer, f *skerryv1.FileInfo) error {
	h := &tar.Header{Name: "project/" + p.relative(f), Typeflag: tar.TypeDir, Mode: 0o755, ModTime: archiveTime}
	if f.Type == "dir" {
		return w.WriteHeader(h)
	}
	// A link to a small file, such as ../README.md, becomes a copy.
	content, info, err := p.view.Open(ctx, rawPath(f))
	if err == nil {
		defer func() { _ = content.Close() }()
	}
	if f.Type == "symlink" && (err != nil || info.Size > 1<<20) {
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
