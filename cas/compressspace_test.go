package cas

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// On a full disk, a collection needs the space of the packs that it removes immediately.
func TestPausedCompressionHoldsNoRemovedPack(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	s, err := Open(ctx, dir, Config{MaxPackBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.DeferCompression(1 << 30)
	if _, err := s.PutBytes(ctx, bytes.Repeat([]byte("x"), 200<<10)); err != nil {
		t.Fatal(err)
	}
	var removed int64
	err = s.Compress(ctx, func() {
		for range 4 {
			report, err := s.GC(ctx, GCOptions{})
			if err != nil {
				t.Error(err)
			}
			removed += report.Removed
		}
		links, _ := filepath.Glob("/proc/self/fd/*")
		for _, link := range links {
			if file, _ := os.Readlink(link); strings.HasPrefix(file, dir) && strings.HasSuffix(file, ".pack (deleted)") {
				t.Errorf("%s is open", file)
			}
		}
	})
	if err != nil || removed == 0 {
		t.Errorf("%d objects were removed, %v", removed, err)
	}
}
