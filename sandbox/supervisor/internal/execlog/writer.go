package execlog

import (
	"cmp"
	"fmt"
	"os"
	"sync"
	"time"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// Writer appends frames to segments and keeps only a head and a tail of
// them. A failing disk never blocks the command: what can't be written is
// counted as dropped, and the gap is visible to readers. A log that waits for
// its readers keeps more, and its caller must call Throttle before each frame.
type Writer struct {
	dir    string
	limits wire.LogLimits
	buf    *frameBuffer // nil while it is idle

	readers readers
	// released is closed by Release.
	released chan struct{}
	release  sync.Once

	mu       sync.Mutex
	stats    wire.LogStats
	cur      *os.File
	curStart uint64
	curSize  int64     // bytes on disk of the current segment
	done     []segment // finished segments that still exist, oldest first
	tailSize int64     // bytes on disk of the finished ones beyond the head
	headFull bool
	headSize int64
	failure  error  // the first write error
	overfull bool   // it keeps a segment only for its readers
	short    []byte // all frames, until they exceed shortLog
	long     bool
}

// shortLog is the size of the frames that fit in a wire.Result, beside a usual verdict.
const shortLog = wire.MaxResult / 2

// frameBuffer has the header and payload of one frame, for one write(2).
type frameBuffer [frameHeaderSize + maxFrame]byte

// frameBuffers are reused, because each is far larger than the rest of a command's state.
var frameBuffers = sync.Pool{New: func() any { return new(frameBuffer) }}

type segment struct {
	start   uint64
	payload uint64
	size    int64
}

func NewWriter(dir string, limits wire.LogLimits) *Writer {
	return &Writer{dir: dir, limits: limits, readers: openReaders(dir), released: make(chan struct{})}
}

// Throttle blocks while the log is over its limits, because a reader is behind.
func (w *Writer) Throttle() {
	for pause := time.Millisecond; w.waitsForReader(); pause = min(2*pause, 100*time.Millisecond) {
		select {
		case <-w.released:
			return
		case <-time.After(pause):
		}
	}
}

func (w *Writer) waitsForReader() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.overfull {
		w.dropMiddle()
	}
	return w.overfull
}

// Release makes Throttle return from now on, for the last output of a command that has ended.
func (w *Writer) Release() {
	w.release.Do(func() { close(w.released) })
}

// lastOutput limits what a released log keeps for its readers beyond its limits. It is more than pipes hold.
const lastOutput = 8 << 20

// Payload is where the next payload, at most maxFrame bytes, is to be read into.
func (w *Writer) Payload() []byte { return w.buffer()[frameHeaderSize:] }

func (w *Writer) buffer() []byte {
	if w.buf == nil {
		w.buf = frameBuffers.Get().(*frameBuffer)
	}
	return w.buf[:]
}

// Idle gives up the last result of Payload.
func (w *Writer) Idle() {
	if w.buf != nil {
		frameBuffers.Put(w.buf)
		w.buf = nil
	}
}

// Commit appends the first n bytes of payload as one frame.
func (w *Writer) Commit(stream Stream, n int, at time.Time) {
	frame := w.buffer()[:frameHeaderSize+n]
	frameHeader{length: uint32(n), stream: stream, nanos: at.UnixNano()}.put(frame)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.keepShort(frame)
	err := w.append(frame)
	w.count(stream, uint64(n))
	if err != nil {
		w.stats.DroppedBytes += uint64(n)
		w.failure = cmp.Or(w.failure, err)
	}
}

func (w *Writer) keepShort(frame []byte) {
	if w.long || len(w.short)+len(frame) > shortLog {
		w.long, w.short = true, nil
		return
	}
	w.short = append(w.short, frame...)
}

// Short returns the frames of a short log that was written completely, and otherwise nil.
func (w *Writer) Short() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stats.DroppedBytes > 0 || w.failure != nil {
		return nil
	}
	return w.short
}

func (w *Writer) count(stream Stream, n uint64) {
	w.stats.TotalBytes += n
	if stream == Stdout {
		w.stats.StdoutBytes += n
	} else {
		w.stats.StderrBytes += n
	}
}

func (w *Writer) append(frame []byte) error {
	if w.cur != nil && w.curSize+int64(len(frame)) > w.limits.SegmentBytes {
		w.rotate()
	}
	if w.cur == nil {
		if err := w.openSegment(); err != nil {
			return err
		}
	}
	if _, err := w.cur.Write(frame); err != nil {
		w.abandon()
		return fmt.Errorf("write log: %w", err)
	}
	w.curSize += int64(len(frame))
	return nil
}

func (w *Writer) openSegment() error {
	start := w.stats.TotalBytes
	f, err := os.OpenFile(segmentPath(w.dir, start), os.O_WRONLY|os.O_CREATE|os.O_TRUNC|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("open log segment: %w", err)
	}
	w.cur, w.curStart, w.curSize = f, start, 0
	return nil
}

// abandon ends the current segment at its last whole frame, so that what comes
// after the lost frame starts a segment of its own.
func (w *Writer) abandon() {
	if w.curSize == 0 {
		os.Remove(segmentPath(w.dir, w.curStart))
		w.cur.Close()
		w.cur = nil
		return
	}
	// A torn frame that can't be cut off is harmless: readers stop before it.
	_ = w.cur.Truncate(w.curSize)
	w.rotate()
}

func (w *Writer) rotate() {
	if err := w.cur.Close(); err != nil && w.failure == nil {
		w.failure = fmt.Errorf("close log segment: %w", err)
	}
	w.cur = nil
	if !w.headFull {
		w.headSize += w.curSize
		w.headFull = w.headSize >= w.limits.HeadBytes
		return
	}
	w.done = append(w.done, segment{w.curStart, w.stats.TotalBytes - w.curStart, w.curSize})
	w.tailSize += w.curSize
	w.dropMiddle()
}

// dropMiddle removes the oldest segments beyond the head while the younger ones
// alone satisfy the tail, and no reader needs them.
func (w *Writer) dropMiddle() {
	w.overfull = false
	for len(w.done) > 0 && w.tailSize-w.done[0].size >= w.limits.TailBytes {
		old := w.done[0]
		flooded := w.tailSize-old.size > w.limits.TailBytes+w.limits.SegmentBytes+lastOutput
		// A reader that reconnects asks again for what was in flight, so half of the tail stays behind it.
		if !flooded && w.readers.need((old.start+old.payload+w.stats.TotalBytes)/2) {
			w.overfull = true
			return
		}
		if err := os.Remove(segmentPath(w.dir, old.start)); err != nil {
			w.failure = cmp.Or(w.failure, fmt.Errorf("drop log segment: %w", err))
			return
		}
		w.done = w.done[1:]
		w.tailSize -= old.size
		w.stats.DroppedBytes += old.payload
	}
}

func (w *Writer) Snapshot() wire.LogStats {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.stats
}

// Close flushes nothing (there is no buffer) but reports the first failure.
func (w *Writer) Close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cur != nil {
		w.failure = cmp.Or(w.failure, w.cur.Close())
		w.cur = nil
	}
	w.readers.close()
	w.readers = readers{}
	return w.failure
}
