package cas

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sync/atomic"
	"testing"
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

// A file with several names is written after the work pool has reported its result.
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
