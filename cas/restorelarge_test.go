package cas

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// endsAfter is cancelled once Err has been called a number of times.
type endsAfter struct {
	context.Context //nolint:containedctx // it is a context
	calls           atomic.Int64
}

func (c *endsAfter) Err() error {
	if c.calls.Add(-1) < 0 {
		return context.Canceled
	}
	return nil
}

func TestI5RestoreCopiesOnlyVerifiedChunksOfASimilarFile(t *testing.T) {
	cfg := rememberAll()
	cfg.clone = func(int, int) error { return unix.EOPNOTSUPP }
	s, work, content := openStore(t, t.TempDir(), cfg), t.TempDir(), randomBytes(1, 3*ChunkedFrom)
	writeFile(t, work+"/f", string(content))
	tree := snapshot(t, s, work, "").Tree
	restoresFrom := func(name string, similar []byte) {
		writeFile(t, work+"/f", string(similar))
		dest := t.TempDir() + "/out"
		restore(t, s, tree, dest, RestoreOptions{CloneFrom: work})
		if got, err := os.ReadFile(dest + "/f"); err != nil || !bytes.Equal(got, content) {
			t.Errorf("%s: the content differs: %v", name, err)
		}
	}
	edited := bytes.Clone(content)
	edited[ChunkedFrom]++
	restoresFrom("edited", edited)
	restoresFrom("other", randomBytes(2, len(content)))
	restoresFrom("shorter", content[:ChunkedFrom])

	// With a chunk damaged in the store, only the copy can succeed.
	must(t, s.Sync(t.Context()))
	packs, err := filepath.Glob(s.dir + "/packs/*")
	must(t, err)
	must(t, withFile(packs[0], 0, func(fd int) error {
		_, err := unix.Pwrite(fd, []byte("damage"), 4096)
		return err
	}))
	restoresFrom("same", content)
	if _, err := s.Restore(t.Context(), tree, t.TempDir()+"/out", RestoreOptions{UID: -1, GID: -1}); !errors.Is(err, ErrCorrupt) {
		t.Errorf("without a similar file: %v", err)
	}
}

// A file with several names is written after the work pool has reported its result.
//
//skerry:test slow
func TestI11CancelledRestoreOfALargeFileLeavesNothing(t *testing.T) {
	s, work := openStore(t, t.TempDir(), Config{rememberFrom: ChunkedFrom}), t.TempDir()
	content := randomBytes(1, 2*ChunkedFrom)
	writeFile(t, work+"/a", string(content))
	must(t, os.Link(work+"/a", work+"/b"))
	tree, dest := snapshot(t, s, work, "").Tree, t.TempDir()+"/out"
	for calls := int64(0); ; calls++ {
		ctx := &endsAfter{Context: t.Context()}
		ctx.calls.Store(calls)
		_, err := s.Restore(ctx, tree, dest, RestoreOptions{UID: -1, GID: -1})
		got, readErr := os.ReadFile(dest + "/b")
		if err == nil && bytes.Equal(got, content) {
			return
		}
		if !errors.Is(err, context.Canceled) || !errors.Is(readErr, os.ErrNotExist) {
			t.Fatalf("cancelled after %d checks: %v, and %d bytes are there", calls, err, len(got))
		}
	}
}
