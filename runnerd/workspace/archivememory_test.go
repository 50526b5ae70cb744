package workspace

import (
	"archive/tar"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/proto/problem"
)

func TestI10ArchivesOfAFamilyShareTheirMemory(t *testing.T) {
	w := newBed(t).workspace(t)
	var headers []tar.Header
	for i := range 8 { // with their parents, between two and three steps
		headers = append(headers, tar.Header{Name: fmt.Sprint(i, strings.Repeat("/a", 420))})
	}
	others, err := archiveMemory.Reserve(t.Context(), "ann", maxArchiveMemory-3*archiveStep)
	if err != nil {
		t.Fatal(err)
	}
	defer others.Release()
	upload := func(family string) (*Import, error) {
		return w.Import(decodelimit.WithCaller(t.Context(), family), archiveOf(t, headers...))
	}
	first, err := upload("ann")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := upload("ann"); !problem.Of(err).GetRetryable() {
		t.Errorf("beside the first: %v", err)
	}
	for _, family := range []string{"bob", "ann"} {
		im, err := upload(family)
		if err != nil {
			t.Fatalf("%s: %v", family, err)
		}
		if im.Close(); family == "bob" {
			first.Close()
		}
	}
}

func TestImportKeepsNoExtendedHeaders(t *testing.T) {
	w := newBed(t).workspace(t)
	records := map[string]string{"comment": strings.Repeat("x", 900<<10)}
	var headers []tar.Header
	for i := range 64 {
		headers = append(headers, tar.Header{Typeflag: tar.TypeSymlink, Name: fmt.Sprint("é", i), Linkname: "é", PAXRecords: records})
	}
	live := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := live()
	im, err := w.Import(t.Context(), archiveOf(t, headers...))
	if err != nil {
		t.Fatal(err)
	}
	defer im.Close()
	if kept := live() - before; len(im.items) != len(headers) || kept > 20<<20 {
		t.Errorf("%d entries keep %d MiB", len(im.items), kept>>20)
	}
}
