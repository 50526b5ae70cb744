package execlog

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

const (
	awaitedFrame = 1000
	awaitedTotal = 200 * awaitedFrame
)

var awaitedLimits = wire.LogLimits{HeadBytes: 4 << 10, TailBytes: 16 << 10, SegmentBytes: 4 << 10}

// writeAwaited writes a log that waits for its readers. It closes done after the verdict.
func writeAwaited(t *testing.T) (dir string, w *Writer, done chan struct{}) {
	dir, _ = logFixture(t, awaitedLimits)
	if err := AwaitReaders(dir); err != nil {
		t.Fatal(err)
	}
	w, done = NewWriter(filepath.Join(dir, execdir.LogDir), awaitedLimits), make(chan struct{})
	go func() {
		defer close(done)
		for at := uint64(0); at < awaitedTotal; at += awaitedFrame {
			w.Throttle()
			w.add(Stdout, patternBytes(at, awaitedFrame))
		}
		w.end(t, dir)
	}()
	return dir, w, done
}

// pass lets the bubble's clock advance, and returns how much the writer has written by then.
func pass(d time.Duration, w *Writer) uint64 {
	time.Sleep(d)
	synctest.Wait()
	return w.Snapshot().TotalBytes
}

func TestLogWaitsForItsFollower(t *testing.T) {
	t.Parallel()
	dir, w, done := writeAwaited(t)
	cursor := uint64(0)
	for page, err := range OpenLog(dir).Follow(t.Context(), 0) {
		if err != nil || page.Dropped > 0 {
			t.Fatalf("from %d: %d bytes are missing: %v", cursor, page.Dropped, err)
		}
		checkPage(t, cursor, page)
		cursor = page.Next
	}
	<-done
	if stats := w.Snapshot(); cursor != awaitedTotal || stats.DroppedBytes == 0 {
		t.Errorf("read %d bytes of %+v", cursor, stats)
	}
}

func TestLogKeepsItsLimitsForASlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, w, done := writeAwaited(t)
		defer func() { w.Release(); <-done }()
		logDir := filepath.Join(dir, execdir.LogDir)
		fast, slow := openReaders(logDir), openReaders(logDir)
		slow.keepFrom(0) // first, because the writer is running
		fast.keepFrom(awaitedTotal)
		if written := pass(10*readerPatience, w); written > 40<<10 || w.Snapshot().DroppedBytes > 0 {
			t.Fatalf("beside a reader that stands still: %+v", w.Snapshot())
		}
		const next = awaitedTotal / 2
		slow.keepFrom(next)
		written := pass(time.Second, w)
		page, err := OpenLog(dir).ReadAt(next-4*awaitedFrame, 0) // as after a reconnection
		if err != nil || page.Dropped > 0 || written <= next || written > next+16<<10 {
			t.Errorf("%d bytes are written, and %d missing: %v", written, page.Dropped, err)
		}
		fast.close()
		slow.close() // as when the daemon is killed
		if pass(readerPatience-time.Second, w) != written {
			t.Error("it did not wait for the reader's return")
		}
		<-done
		if segments, _ := os.ReadDir(logDir); len(segments) > 9 {
			t.Errorf("%d files are left", len(segments))
		}
	})
}

func TestReleasedLogKeepsItsLastOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, w, done := writeAwaited(t)
		if pass(time.Second, w) == awaitedTotal {
			t.Error("it did not wait for its first reader")
		}
		w.Release()
		<-done
		if page, err := OpenLog(dir).ReadAt(0, 0); err != nil || page.Dropped > 0 || page.Next != awaitedTotal {
			t.Errorf("it ends at %d, and %d bytes are missing: %v", page.Next, page.Dropped, err)
		}
	})
}

func TestReleasedLogHasALimit(t *testing.T) {
	t.Parallel()
	limits := wire.LogLimits{HeadBytes: 1 << 20, TailBytes: 1 << 20, SegmentBytes: 1 << 20}
	dir, _ := logFixture(t, limits)
	if err := AwaitReaders(dir); err != nil {
		t.Fatal(err)
	}
	w := NewWriter(filepath.Join(dir, execdir.LogDir), limits)
	w.Release()
	for w.Snapshot().TotalBytes < 2*lastOutput {
		w.Commit(Stdout, maxFrame, time.Now())
	}
	w.end(t, dir)
	if w.Snapshot().DroppedBytes == 0 {
		t.Error("a background process can fill the disk")
	}
}
