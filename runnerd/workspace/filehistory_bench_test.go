package workspace

import (
	"fmt"
	"os"
	"testing"
)

// BenchmarkFileHistory looks for a file that the oldest of 1,000 commits made.
func BenchmarkFileHistory(b *testing.B) {
	b.Log("budget: 20 ms")
	w := newBed(b).workspace(b)
	tree(b, w, map[string]string{"d/e/old": "x", "d/new": ""})
	for i := range 1000 {
		if err := os.WriteFile(w.Tree()+"/d/new", fmt.Append(nil, i), 0o600); err != nil {
			b.Fatal(err)
		}
		commit(b, w, "execution:1")
	}
	for b.Loop() {
		if found, _, err := w.FileHistory(b.Context(), "d/e/old", "", 20); err != nil || len(found) != 1 {
			b.Fatal(found, err)
		}
	}
}
