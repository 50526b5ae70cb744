// Package execlog stores an execution's output in segment files. The shim writes them,
// and the daemon reads them.
package execlog

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// Stream tells standard output from standard error.
type Stream uint8

// The streams of a log.
const (
	Stdout Stream = 1
	Stderr Stream = 2
)

const (
	frameHeaderSize = 16
	frameVersion    = 1
	// maxFrame bounds a frame's payload: what one read of a pipe gives.
	maxFrame      = 64 << 10
	SegmentSuffix = ".seg"
)

// frameHeader precedes each payload in a segment: little endian {u32 length,
// u8 stream, u8 version, 2 zero bytes, i64 Unix nanoseconds}.
type frameHeader struct {
	length uint32
	stream Stream
	nanos  int64
}

func (h frameHeader) put(b []byte) {
	binary.LittleEndian.PutUint32(b, h.length)
	b[4] = byte(h.stream)
	b[5] = frameVersion
	b[6], b[7] = 0, 0
	binary.LittleEndian.PutUint64(b[8:], uint64(h.nanos))
}

func parseFrameHeader(b []byte) (frameHeader, error) {
	h := frameHeader{
		length: binary.LittleEndian.Uint32(b),
		stream: Stream(b[4]),
		nanos:  int64(binary.LittleEndian.Uint64(b[8:])),
	}
	if b[5] != frameVersion || h.length == 0 || h.length > maxFrame || (h.stream != Stdout && h.stream != Stderr) {
		return h, fmt.Errorf("log frame: version %d, stream %d, length %d", b[5], b[4], h.length)
	}
	return h, nil
}

func (h frameHeader) time() time.Time { return time.Unix(0, h.nanos) }

// parseFrames returns the records before the first damaged frame, and the size of their data.
func parseFrames(b []byte) (records []LogRecord, size uint64) {
	for len(b) >= frameHeaderSize {
		h, err := parseFrameHeader(b)
		end := frameHeaderSize + int(h.length)
		if err != nil || end > len(b) {
			break
		}
		records = append(records, LogRecord{size, h.stream, h.time(), b[frameHeaderSize:end]})
		size += uint64(h.length)
		b = b[end:]
	}
	return records, size
}

// listSegments gives the start cursors of the segments in dir, in order.
func listSegments(dir string) ([]uint64, error) {
	entries, err := os.ReadDir(dir) // sorted, and the names have a fixed width
	if err != nil && !os.IsNotExist(err) {
		return nil, fmt.Errorf("list log: %w", err)
	}
	var starts []uint64
	for _, e := range entries {
		hex, ok := strings.CutSuffix(e.Name(), SegmentSuffix)
		if start, err := strconv.ParseUint(hex, 16, 64); err == nil && ok && len(hex) == 16 {
			starts = append(starts, start)
		}
	}
	return starts, nil
}

// segmentPath names a segment by the 16 hex digits of the cursor at which it starts.
func segmentPath(dir string, start uint64) string {
	return filepath.Join(dir, fmt.Sprintf("%016x%s", start, SegmentSuffix))
}
