package workspace

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"skerry.internal/cas"
)

func TestTheEntriesOfManyFilesTakeOneReadOfTheirDirectory(t *testing.T) {
	const files = 500
	ctx := t.Context()
	store, err := cas.Open(ctx, t.TempDir(), cas.Config{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = store.Close() }()
	put := func(entries ...cas.Entry) cas.Digest {
		tree, err := store.PutDirectory(ctx, &cas.Directory{Entries: entries})
		if err != nil {
			t.Fatal(err)
		}
		return tree
	}
	var entries []cas.Entry
	for i := range files {
		file, err := store.PutFile(ctx, strings.NewReader(strings.Repeat("x", i)))
		if err != nil {
			t.Fatal(err)
		}
		file.Name = fmt.Sprintf("%03d", i)
		entries = append(entries, file)
	}
	head := put(cas.Entry{Name: "out", Type: cas.TypeDir, Digest: put(entries...)})

	allocations := testing.AllocsPerRun(1, func() {
		times := &changeTimes{store: store, head: head, listings: map[string]map[string]cas.Entry{}}
		for _, want := range entries {
			if got, found := times.entry(ctx, "out/"+want.Name); !found || got.Size != want.Size {
				t.Fatalf("%s: %v, %v", want.Name, got, found)
			}
		}
		for _, path := range []string{"out/none", "none/000", "out/000/below"} {
			if got, found := times.entry(ctx, path); found {
				t.Errorf("%s: %v", path, got)
			}
		}
	})
	if allocations > 50*files { // a read for each file takes at least files*files
		t.Errorf("%v allocations for %d files", allocations, files)
	}
}
