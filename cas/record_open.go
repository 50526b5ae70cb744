package cas

import (
	"errors"
	"fmt"
	"runtime"
	"sync"

	"github.com/klauspost/compress/zstd"

	"skerry.internal/cas/internal/object"
)

// RecordHeaderSize is the length in bytes of what precedes an object's stored
// bytes in a pack.
const RecordHeaderSize = object.RecordHeaderSize

// RecordHeader is the head of a pack record that came from elsewhere. Nothing
// in it is true before Open has succeeded.
type RecordHeader struct{ h object.RecordHeader }

// ParseRecordHeader reads and checks the first RecordHeaderSize bytes of b.
func ParseRecordHeader(b []byte) (RecordHeader, error) {
	h, err := object.ParseRecordHeader(b)
	if err != nil {
		return RecordHeader{}, fmt.Errorf("%w: %w", err, ErrCorrupt)
	}
	if h.Codec == object.CodecZstd && h.Stored >= h.Size {
		return RecordHeader{}, fmt.Errorf("compressed record is longer than its content: %w", ErrCorrupt)
	}
	return RecordHeader{h}, nil
}

// Digest is that of the uncompressed content.
func (r RecordHeader) Digest() Digest { return Digest{r.h.Digest} }

// Size is that of the uncompressed content, in bytes.
func (r RecordHeader) Size() int64 { return int64(r.h.Size) }

// StoredSize is how many bytes follow the header.
func (r RecordHeader) StoredSize() int64 { return int64(r.h.Stored) }

// Holds reports whether payload has the header's length and checksum, which
// tells damage from what Open accepted, but not a forgery.
func (r RecordHeader) Holds(payload []byte) bool {
	return uint64(len(payload)) == r.h.Stored && object.Checksum(payload) == r.h.PayloadCRC
}

// strictDecoder never writes beyond the room that it is given: a frame that
// holds more than it says, or is followed by others, fails early.
var strictDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(runtime.GOMAXPROCS(0)), zstd.WithDecodeAllCapLimit(true),
		zstd.WithDecoderMaxMemory(object.MaxObjectSize), zstd.WithDecoderLowmem(true))
})

// Open returns the content that payload holds, which may alias payload, after
// it was checked against checksum, size and digest. It uses about Size bytes of
// memory; the caller bounds Size first. Failures are ErrCorrupt.
func (r RecordHeader) Open(payload []byte) ([]byte, error) {
	content, err := r.open(payload, nil)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", err, ErrCorrupt)
	}
	return content, nil
}

// Verify is Open for a caller that does not need the content. It reuses its memory.
func (r RecordHeader) Verify(payload []byte) error {
	scratch := object.NewScratch()
	defer scratch.Release()
	if _, err := r.open(payload, scratch); err != nil {
		return fmt.Errorf("%w: %w", err, ErrCorrupt)
	}
	return nil
}

func (r RecordHeader) open(payload []byte, scratch *object.Scratch) ([]byte, error) {
	if !r.Holds(payload) {
		return nil, errors.New("payload checksum is wrong")
	}
	content := payload
	if r.h.Codec == object.CodecZstd {
		var err error
		if content, err = r.inflate(payload, scratch); err != nil {
			return nil, fmt.Errorf("decompress: %w", err)
		}
	}
	if DigestOf(content).sum != r.h.Digest {
		return nil, errors.New("content does not match its digest")
	}
	return content, nil
}

func (r RecordHeader) inflate(payload []byte, scratch *object.Scratch) ([]byte, error) {
	var frame zstd.Header
	if err := frame.Decode(payload); err != nil {
		return nil, err
	}
	if frame.Skippable || !frame.HasFCS || frame.FrameContentSize != r.h.Size {
		return nil, fmt.Errorf("frame holds %d bytes, the record says %d", frame.FrameContentSize, r.h.Size)
	}
	dec, err := strictDecoder()
	if err != nil {
		return nil, err
	}
	out, err := dec.DecodeAll(payload, scratch.Content(r.h.Size))
	if err == nil && uint64(len(out)) != r.h.Size {
		err = fmt.Errorf("frame holds %d bytes, the record says %d", len(out), r.h.Size)
	}
	return out, err
}

// Kind says what an object is. It is a hint: identity is the digest alone.
type Kind uint8

// The kinds of objects.
const (
	KindBlob      = Kind(object.KindBlob)
	KindChunkList = Kind(object.KindChunkList)
	KindDirectory = Kind(object.KindDirectory)
	KindCommit    = Kind(object.KindCommit)
)
