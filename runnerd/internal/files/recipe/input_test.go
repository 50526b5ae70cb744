package recipe

import (
	"log/slog"
	"testing"

	"skerry.internal/cas"
)

func openStore(t *testing.T) *cas.Store {
	t.Helper()
	store, err := cas.Open(t.Context(), t.TempDir(), cas.Config{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return store
}

func TestInputPrecedesCheckpoints(t *testing.T) {
	store := openStore(t)
	var heads []cas.Head
	var last cas.Head
	for _, source := range []string{"execution:first", "write:script", "checkpoint:long", "execution+long:short", "execution:long"} {
		tree, err := store.PutDirectory(t.Context(), &cas.Directory{Root: true, Entries: []cas.Entry{{Name: "link", Type: cas.TypeSymlink, Target: source}}})
		if err != nil {
			t.Fatal(err)
		}
		if last, err = store.Commit(t.Context(), cas.CommitRequest{Head: "ws", Epoch: 1, Expect: last.Commit, Tree: tree, Source: source}); err != nil {
			t.Fatal(err)
		}
		heads = append(heads, last)
	}
	for _, c := range []struct {
		execution string
		commit    int
		want      cas.Digest
	}{{"first", 0, cas.Digest{}}, {"long", 2, heads[1].Tree}, {"long", 4, heads[1].Tree}, {"short", 3, heads[2].Tree}} {
		if got, err := inputOf(t.Context(), store, c.execution, heads[c.commit].Commit); err != nil || got != c.want {
			t.Errorf("%s from commit %d: %v, %v; want %v", c.execution, c.commit, got, err, c.want)
		}
	}
}
