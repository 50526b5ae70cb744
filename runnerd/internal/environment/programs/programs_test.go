package programs

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestInterruptedCheckDoesNotChooseAnotherProgram(t *testing.T) {
	hidden, visible := t.TempDir(), t.TempDir()
	for _, dir := range []string{hidden, visible} {
		if err := os.Symlink("/bin/false", filepath.Join(dir, "uv")); err != nil {
			t.Fatal(err)
		}
	}
	f := Finder{Dirs: []string{hidden, visible}, DataDir: t.TempDir(), Visible: func(path string) bool { return filepath.Dir(path) != hidden }}
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if p, err := f.Find(expired, "uv"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("after a timeout: %+v, %v", p, err)
	}
	if p, err := f.Find(t.Context(), "uv"); err != nil || filepath.Dir(p.Host) != visible {
		t.Errorf("after a program that fails: %+v, %v", p, err)
	}
}
