package imagestore

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"errors"
	"io"
	"sync/atomic"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

const (
	maxZstdWindow = 32 << 20
	// maxXZDictionary is that of xz -9.
	maxXZDictionary = 64 << 20
	bufferSize      = 256 << 10

	gzipMagic = "\x1f\x8b"
	zstdMagic = "\x28\xb5\x2f\xfd"
	xzMagic   = "\xfd7zXZ\x00"
	// magicSize is enough to recognize each format.
	magicSize = 10
)

// decompress detects gzip, zstd, xz and bzip2 by content, because archives often have wrong media types.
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
	var advice string
	blame := func(err error) error {
		if cause := sourceErr.Load(); cause != nil {
			return *cause
		} else if err == nil || errors.Is(err, io.EOF) {
			return err
		}
		if errors.Is(err, io.ErrUnexpectedEOF) {
			return invalid("it cannot be decompressed, because its end is missing")
		}
		return invalidf("it cannot be decompressed: %v%s", err, advice)
	}
	var decoder io.Reader = buffered
	done = func() {}
	switch magic, _ := buffered.Peek(magicSize); {
	case bytes.HasPrefix(magic, []byte(gzipMagic)):
		decoder, err = gzip.NewReader(buffered)
	case isZstd(magic):
		var z *zstd.Decoder
		if z, err = zstd.NewReader(buffered, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxZstdWindow)); err == nil {
			decoder, done = z, z.Close
		}
	case bytes.HasPrefix(magic, []byte(xzMagic)):
		advice = " (filters such as --x86, and dictionaries over 64 MiB, are not supported; run xz -d first)"
		decoder, err = xz.ReaderConfig{DictCap: maxXZDictionary}.NewReader(buffered)
	case isBzip2(magic):
		decoder = bzip2.NewReader(buffered)
	}
	return readerFunc(func(p []byte) (int, error) {
		n, err := decoder.Read(p)
		return n, blame(err)
	}), done, blame(err)
}

// isCompressed takes the first magicSize bytes of a file.
func isCompressed(magic []byte) bool {
	return bytes.HasPrefix(magic, []byte(gzipMagic)) || bytes.HasPrefix(magic, []byte(xzMagic)) || isZstd(magic) || isBzip2(magic)
}

// isZstd reports whether the bytes start a frame, which may be a skippable one (RFC 8878, 3.1.2).
func isZstd(magic []byte) bool {
	return bytes.HasPrefix(magic, []byte(zstdMagic)) || len(magic) >= 4 && magic[0]&0xf0 == 0x50 && string(magic[1:4]) == "\x2a\x4d\x18"
}

// isBzip2 also checks the first block's mark, because a tar archive starts with a file name, which may begin with BZh.
func isBzip2(magic []byte) bool {
	return len(magic) == magicSize && string(magic[:3]) == "BZh" && string(magic[4:]) == "1AY&SY"
}
