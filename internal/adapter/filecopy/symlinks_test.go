//go:build unix

package filecopy

import (
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"testing"
)

// The file system is the reference, on random trees with chains, loops, absolute symlinks and ones that leave the tree.
func TestSymlinksResolveAsTheFileSystemDoes(t *testing.T) {
	dirs, names := []string{".", "a", "a/b", "c"}, []string{"..", "top", "a", "b", "c", "f", "x", "y"}
	resolved := 0
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		parent, err := filepath.EvalSymlinks(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		top, texts := filepath.Join(parent, "top"), map[string]string{}
		randomPath := func() string {
			text := names[random.IntN(len(names))]
			for range random.IntN(3) {
				text += "/" + names[random.IntN(len(names))]
			}
			return text
		}
		for _, dir := range dirs {
			if err := os.MkdirAll(filepath.Join(top, dir), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(top, dir, "f"), nil, 0o644); err != nil {
				t.Fatal(err)
			}
			for _, name := range []string{"x", "y"} {
				text := []string{"", "", top + "/"}[random.IntN(3)] + randomPath()
				texts[path.Join(dir, name)] = text
				if err := os.Symlink(text, filepath.Join(top, dir, name)); err != nil {
					t.Fatal(err)
				}
			}
		}
		links := newSymlinks(top, texts)
		for range 200 {
			name := path.Clean(randomPath())
			got, gotInside := links.resolve(name)
			end, err := filepath.EvalSymlinks(top + "/" + name)
			if err != nil {
				continue
			}
			want, inside := relative(top, end)
			if gotInside != inside || inside && got != want {
				t.Fatalf("seed %d: %s leads to %s, not to %s, with %v", seed, name, end, got, texts)
			}
			if !inside || !filepath.IsLocal(name) {
				continue
			}
			all := links.names(want)
			if len(all) < maxNames && !slices.Contains(all, name) {
				t.Fatalf("seed %d: %s is not among the names of %s: %v, with %v", seed, name, want, all, texts)
			}
			for _, other := range all {
				if end, _ := links.resolve(other); end != want {
					t.Fatalf("seed %d: %s is no name of %s, with %v", seed, other, want, texts)
				}
			}
			if name != want {
				resolved++
			}
		}
	}
	if resolved < 30 {
		t.Errorf("only %d names had a symlink", resolved)
	}
}
