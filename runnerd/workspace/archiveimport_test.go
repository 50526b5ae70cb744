package workspace

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"skerry.internal/proto/problem"
)

func archiveOf(t *testing.T, headers ...tar.Header) *bytes.Buffer {
	t.Helper()
	var data bytes.Buffer
	archive := tar.NewWriter(&data)
	for _, h := range headers {
		h.Mode = 0o755
		if err := archive.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		if _, err := archive.Write(make([]byte, h.Size)); err != nil {
			t.Fatal(err)
		}
	}
	if err := archive.Close(); err != nil {
		t.Fatal(err)
	}
	return &data
}

func TestImportRefusesBadArchives(t *testing.T) {
	b := newBed(t)
	b.cfg.Quota = Quota{Bytes: 1000}
	w := b.workspace(t)
	var deep []tar.Header
	for i := range 100 {
		deep = append(deep, tar.Header{Name: fmt.Sprint(i, strings.Repeat("/a", 1500))})
	}
	a := tar.Header{Name: "a", Size: 600}
	for want, r := range map[string]io.Reader{
		".. component":    archiveOf(t, tar.Header{Name: "../a"}),
		"is absolute":     archiveOf(t, tar.Header{Name: "/a"}),
		"truncated":       io.LimitReader(archiveOf(t, a), 700),
		"closed pipe":     io.MultiReader(archiveOf(t, a), iotest.ErrReader(io.ErrClosedPipe)),
		"upload_bytes":    archiveOf(t, tar.Header{Name: "a", Size: 2 << 20}),
		"workspace_bytes": archiveOf(t, a, tar.Header{Name: "b", Size: 600}),
		"per archive":     archiveOf(t, deep...),
	} {
		im, err := w.Import(t.Context(), r)
		if err == nil {
			im.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v (%s), want %q", err, problem.Of(err).GetReason(), want)
		}
	}
}

func TestImportFollowsNoSymlink(t *testing.T) {
	w := newBed(t).workspace(t)
	im, err := w.Import(t.Context(), archiveOf(t, tar.Header{Typeflag: tar.TypeSymlink, Name: "l", Linkname: t.TempDir()},
		tar.Header{Name: "l/x"}, tar.Header{Typeflag: tar.TypeFifo, Name: "pipe"}, tar.Header{Name: "d/ok", Size: 3}))
	if err != nil {
		t.Fatal(err)
	}
	defer im.Close()
	got, err := im.Install(t.Context(), true)
	if err != nil || got.Entries != 2 || got.SkippedCount != 2 || got.Skipped[1].Path != "l/x" {
		t.Errorf("%v, %v", got, err)
	}
}

func TestPlaceBelowATopLevelDotDirectory(t *testing.T) {
	w := newBed(t).workspace(t)
	if errs := place(t, w, false, Placement{Path: ".github/workflows/ci.yml", Entry: file(t, w, "x", 0o644)}); errs[0] != nil {
		t.Error(errs[0])
	}
}
