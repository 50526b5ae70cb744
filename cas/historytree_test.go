package cas

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
)

func TestLogEndsAtACutThatAnotherRootOutlives(t *testing.T) {
	s, dir, ctx := openStore(t, t.TempDir(), Config{}), t.TempDir(), t.Context()
	var head Head
	for i := range 5 {
		writeFile(t, filepath.Join(dir, "f"), fmt.Sprint(i))
		head = commit(t, s, "w", snapshot(t, s, dir, "").Tree, fmt.Sprint(i))
	}
	whole, err := s.ExportHistory(ctx, head.Commit)
	if err := errors.Join(err, s.Pin(ctx, "replica", whole)); err != nil {
		t.Fatal(err)
	}
	for range 4 {
		collect(t, s, GCOptions{Keep: func(string) int { return 2 }})
	}
	if log, err := s.Log(ctx, head.Commit, 0); err != nil || len(log) != 2 {
		t.Errorf("%d commits, want 2: %v", len(log), err)
	}
}

func TestHistoryTreeOutlivesItsHead(t *testing.T) {
	const commits, kept = historyGroup + 6, 10
	s, dir, ctx := openStore(t, t.TempDir(), Config{}), t.TempDir(), t.Context()
	var heads []Head
	for i := range commits {
		writeFile(t, filepath.Join(dir, "f"), fmt.Sprint(i+1))
		heads = append(heads, commit(t, s, "w", snapshot(t, s, dir, "").Tree, fmt.Sprint(i)))
	}
	// The first collection cuts the history, but leaves the expired commits readable.
	collect(t, s, GCOptions{Keep: func(string) int { return kept }})
	history, err := s.ExportHistory(ctx, heads[commits-1].Commit)
	if err := errors.Join(err, s.Pin(ctx, "p", history), s.DeleteHead(ctx, "w")); err != nil {
		t.Fatal(err)
	}
	sweep := func() {
		for range 4 {
			collect(t, s, GCOptions{})
		}
	}
	sweep()
	if err := s.ImportHistory(ctx, "w", history, heads[0].Commit); !errors.Is(err, ErrNotFound) {
		t.Fatalf("import of an expired commit: %v", err)
	}
	if err := errors.Join(s.ImportHistory(ctx, "w", history, heads[commits-2].Commit), s.Unpin(ctx, "p"), s.RenameHead(ctx, "w", "branch")); err != nil {
		t.Fatal(err)
	}
	sweep()
	verify(t, s)
	head, _ := s.Head(ctx, "branch")
	log, err := s.Log(ctx, head.Commit, 0)
	if err != nil || len(log) != kept-1 {
		t.Fatalf("%d commits, want %d: %v", len(log), kept-1, err)
	}
	for _, c := range log {
		if got := string(readCommitted(t, s, c.Tree, "f")); got != fmt.Sprint(c.Seq) {
			t.Errorf("commit %d has %q", c.Seq, got)
		}
	}
}
