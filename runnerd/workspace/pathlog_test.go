package workspace

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"skerry.internal/cas"
)

// historyText is all that is told of a path.
func historyText(t *testing.T, w *Workspace, path string) (text string) {
	t.Helper()
	for token := ""; ; {
		revs, next, err := w.FileHistory(t.Context(), path, token, 7)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range revs {
			text += prototext.Format(r)
		}
		if next == "" {
			return text
		}
		token = next
	}
}

// The log of paths changes nothing about what is told, be it whole, damaged in
// any place or not there, before and after old commits are collected.
func TestPathLogOnlySavesTime(t *testing.T) {
	b := newBed(t)
	w := b.workspace(t)
	paths := []string{"a", "d/a", "d/e/f", "d", "d/e", "never"}
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 60 {
		if err := os.MkdirAll(w.Tree()+"/d/e", 0o755); err != nil {
			t.Fatal(err)
		}
		switch p := w.Tree() + "/" + paths[random.IntN(3)]; random.IntN(4) {
		case 0:
			_ = os.Remove(p)
		case 1:
			if err := os.RemoveAll(w.Tree() + "/d"); err != nil {
				t.Fatal(err)
			}
		case 2:
			for n := range mostHashes + 10 { // more than a record names
				if err := os.WriteFile(fmt.Sprintf("%s/n%d", w.Tree(), n), fmt.Append(nil, i), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			fallthrough
		default:
			if err := os.WriteFile(p, fmt.Append(nil, i), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		commit(t, w, "execution:1")
	}
	name := w.dir.path + pathLogName
	whole, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	known := len(w.history.readPaths())
	for _, collected := range []bool{false, true} {
		if collected {
			if _, err := w.manager.store.GC(t.Context(), cas.GCOptions{NoGrace: true, Keep: func(string) int { return 40 }}); err != nil {
				t.Fatal(err)
			}
		}
		for _, path := range paths {
			if err := os.Remove(name); err != nil {
				t.Fatal(err)
			}
			want := historyText(t, w, path)
			if (want == "") != (path == "never") {
				t.Errorf("%s: %q", path, want)
			}
			damaged := append([]byte{}, whole...)
			damaged[random.IntN(len(damaged))] ^= 0x10
			for _, log := range [][]byte{whole, damaged, whole[:len(whole)-3]} {
				if err := os.WriteFile(name, log, 0o600); err != nil {
					t.Fatal(err)
				}
				if got := historyText(t, w, path); got != want {
					t.Errorf("%s, collected %v, with a log of %d bytes:\n%s\nwithout:\n%s", path, collected, len(log), got, want)
				}
			}
		}
	}
	// What was cut off does not hide what comes.
	commit(t, w, "execution:2")
	if n := len(w.history.readPaths()); n != known {
		t.Errorf("%d commits known after a torn record and another commit, want %d", n, known)
	}
	if err := halvePathLog(name); err != nil {
		t.Fatal(err)
	}
	if n := len(w.history.readPaths()); n == 0 || n > known*3/4 {
		t.Errorf("%d commits known in the newer half", n)
	}
}
