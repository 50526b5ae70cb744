package imagestore

import (
	"io"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"
)

// timedReader sums the time that its reads take.
type timedReader struct {
	r      io.Reader
	waited atomic.Int64
}

func (t *timedReader) Read(p []byte) (int, error) {
	began := time.Now()
	n, err := t.r.Read(p)
	t.waited.Add(int64(time.Since(began)))
	return n, err
}

// UnpackingSince returns for how long any of the image's layers has been unpacking since a time.
func (u Unpacked) UnpackingSince(since time.Time) (total time.Duration) {
	end := time.Now()
	for _, t := range slices.SortedFunc(slices.Values(u.trees), func(a, b tree) int { return b.made.Compare(a.made) }) {
		if t.made.Before(end) {
			end = t.made
		}
		part := max(min(end.Sub(t.made)+t.took, end.Sub(since)), 0)
		total, end = total+part, end.Add(-part)
	}
	return total
}

// madeNow returns the trees of some roots, if this daemon has unpacked them.
func (t *trees) madeNow(roots []string) (found []tree) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, root := range roots {
		if made := t.ready[filepath.Dir(root)]; !made.made.IsZero() {
			found = append(found, made)
		}
	}
	return found
}
