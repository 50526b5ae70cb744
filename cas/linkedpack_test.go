package cas

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/cas/internal/packfile"
)

func TestPackThatIsASymbolicLinkIsRefused(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, cfg := t.TempDir(), Config{Logger: slog.New(slog.DiscardHandler)}
	s, err := Open(t.Context(), dir, cfg)
	check(err)
	_, err = s.PutFile(t.Context(), strings.NewReader("content"))
	check(err)
	check(s.Close())
	seqs, err := packfile.List(s.packDir())
	check(err)
	pack, target := filepath.Join(s.packDir(), packfile.Name(seqs[len(seqs)-1])), filepath.Join(t.TempDir(), "backup")
	before, err := os.ReadFile(pack)
	check(err)
	before = append(before, "a tail that recovery would cut off"...)
	check(os.WriteFile(target, before, 0o600))
	check(os.Remove(pack))
	check(os.Symlink(target, pack))

	if s, err = Open(t.Context(), dir, cfg); err == nil {
		check(s.Close())
	}
	if after, _ := os.ReadFile(target); err == nil || !strings.Contains(err.Error(), "symbolic link") || !bytes.Equal(after, before) {
		t.Fatalf("opened with %v, and the target went from %d to %d bytes", err, len(before), len(after))
	}
	check(os.Remove(pack))
	check(os.WriteFile(pack, before, 0o600))
	s, err = Open(t.Context(), dir, cfg)
	check(err)
	check(s.Close())
}
