package imagestore

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"sync/atomic"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

const (
	maxZstdWindow = 32 << 20
	bufferSize    = 256 << 10

	gzipMagic = "\x1f\x8b"
	zstdMagic = "\x28\xb5\x2f\xfd"
)

// decompress detects gzip and zstd by content, because archives often have wrong media types.
// A failure to decompress is an invalid, and an error of r stays what it is.
func decompress(r io.Reader) (plain io.Reader, done func(), err error) {
	var sourceErr atomic.Pointer[error]
	buffered := bufio.NewReaderSize(readerFunc(func(p []byte) (int, error) {
		n, err := r.Read(p)
		if err != nil && !errors.Is(err, io.EOF) {
			sourceErr.Store(&err)
		}
		return n, err
	}), bufferSize)
	blame := func(err error) error {
		if cause := sourceErr.Load(); cause != nil {
			return *cause
		} else if err == nil || errors.Is(err, io.EOF) {
			return err
		}
		return invalidf("it cannot be decompressed: %v", err)
	}
	var decoder io.Reader = buffered
	done = func() {}
	switch magic, _ := buffered.Peek(4); {
	case bytes.HasPrefix(magic, []byte(gzipMagic)):
		decoder, err = gzip.NewReader(buffered)
	case isZstd(magic):
		var z *zstd.Decoder
		if z, err = zstd.NewReader(buffered, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxZstdWindow)); err == nil {
			decoder, done = z, z.Close
		}
	}
	return readerFunc(func(p []byte) (int, error) {
		n, err := decoder.Read(p)
		return n, blame(err)
	}), done, blame(err)
}

// isZstd reports whether four bytes start a frame, which may be a skippable one (RFC 8878, 3.1.2).
func isZstd(magic []byte) bool {
	return string(magic) == zstdMagic || len(magic) == 4 && magic[0]&0xf0 == 0x50 && string(magic[1:]) == "\x2a\x4d\x18"
}
