package object

import (
	"fmt"
	"runtime"
	"sync"

	"github.com/klauspost/compress/zstd"
)

const (
	compressMin = 512      // smaller objects are stored raw
	probeWhole  = 64 << 10 // up to here the object is its own probe
	probePart   = 16 << 10
)

// The coders are made on first use: an idle daemon need not hold their tables.
var (
	zstdEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
		return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(false),
			zstd.WithEncoderConcurrency(runtime.GOMAXPROCS(0)), zstd.WithWindowSize(1<<20), zstd.WithLowerEncoderMem(true))
	})
	ZstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
		return zstd.NewReader(nil, zstd.WithDecoderConcurrency(runtime.GOMAXPROCS(0)),
			zstd.WithDecoderMaxMemory(MaxObjectSize), zstd.WithDecoderLowmem(true))
	})
)

// IsRawContent reports whether the record has uncompressed file content that is large
// enough to compress.
func (h *RecordHeader) IsRawContent() bool {
	return h.Kind == KindBlob && h.Codec == codecRaw && h.Size >= compressMin
}

// Compress turns a raw record into a zstd one if that saves at least a tenth, and
// otherwise returns it as it is. It does not update the payload's checksum.
func (s *Scratch) Compress(h RecordHeader, content []byte) (RecordHeader, []byte) {
	if len(content) < compressMin {
		return h, content
	}
	enc, err := zstdEncoder()
	if err != nil {
		return h, content
	}
	if len(content) > probeWhole && !saves(s.probe(enc, content), 2*probePart) {
		return h, content
	}
	s.stored = enc.EncodeAll(content, s.Stored(h.Size/2 + 64)[:0])
	if !saves(len(s.stored), len(content)) {
		return h, content
	}
	h.Codec, h.Stored = CodecZstd, uint64(len(s.stored))
	return h, s.stored
}

func saves(stored, size int) bool { return stored <= size-size/10 }

// probe compresses a part of the start and of the middle and returns the
// size of the result for 2*probePart bytes.
func (s *Scratch) probe(enc *zstd.Encoder, content []byte) int {
	s.content = append(s.content[:0], content[:probePart]...)
	s.content = append(s.content, content[len(content)/2:][:probePart]...)
	s.stored = enc.EncodeAll(s.content, s.stored[:0])
	return len(s.stored)
}

// Decompress returns exactly size bytes or an error; raw content aliases
// payload.
func Decompress(c codec, payload []byte, size uint64, s *Scratch) ([]byte, error) {
	switch c {
	case codecRaw:
		return payload, nil
	case CodecZstd:
		return unzstd(payload, size, s)
	default:
		return nil, fmt.Errorf("codec %d: %w", c, ErrVersion)
	}
}

func unzstd(payload []byte, size uint64, s *Scratch) ([]byte, error) {
	dec, err := ZstdDecoder()
	if err != nil {
		return nil, err
	}
	var frame zstd.Header
	if err := frame.Decode(payload); err != nil {
		return nil, err
	}
	if !frame.HasFCS || frame.FrameContentSize != size {
		return nil, fmt.Errorf("frame holds %d bytes, the record says %d", frame.FrameContentSize, size)
	}
	out, err := dec.DecodeAll(payload, s.Content(size))
	if err != nil {
		return nil, err
	}
	if uint64(len(out)) != size {
		return nil, fmt.Errorf("frame holds %d bytes, the record says %d", len(out), size)
	}
	return out, nil
}
