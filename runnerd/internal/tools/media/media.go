package media

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// Limits of the result.
	maxBytes = 256 << 10
	maxSide  = 1568
	// Limits of the source, which are checked before it is decoded.
	maxFileBytes = 64 << 20
	maxPixels    = 36_000_000
	maxFileSide  = 1 << 16
	// maxTime ends a progressive JPEG with endless scans, which others would wait for.
	maxTime = 30 * time.Second
)

// decoding limits the process to one decoded image at a time.
var decoding = decodelimit.NewGate()

// Read returns an audio file as it is, and an image downscaled if necessary.
func Read(ctx context.Context, file io.ReaderAt, size int64) (*skerryv1.Media, error) {
	head, err := io.ReadAll(io.NewSectionReader(file, 0, min(size, maxBytes)))
	if err != nil {
		return nil, err
	}
	if size > maxFileBytes && !isTIFF(head) { // of a TIFF file, only one page is read
		return nil, problem.Limit("path", "64 MiB for a media file", "make a smaller copy with a command")
	}
	if kind := audioType(head); kind != "" {
		if size > maxBytes {
			return nil, problem.Limit("path", "256 KiB for audio", "cut or compress it with a command such as ffmpeg")
		}
		return &skerryv1.Media{Data: head, MediaType: kind}, nil
	}
	leave, err := decoding.Enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	limited, cancel := context.WithTimeoutCause(ctx, maxTime, problem.Limit("path", "30 seconds to decode an image", "convert it to PNG with a command"))
	defer cancel()
	m, err := readImage(cancellable{file, limited.Err}, size, head)
	if err != nil && limited.Err() != nil {
		return nil, context.Cause(limited)
	}
	return m, err
}

// cancellable stops a decoder at its next read.
type cancellable struct {
	file io.ReaderAt
	err  func() error
}

// ReadAt implements io.ReaderAt.
func (c cancellable) ReadAt(p []byte, offset int64) (int, error) {
	if err := c.err(); err != nil {
		return 0, err
	}
	return c.file.ReadAt(p, offset)
}

func unsupported(format string, args ...any) error {
	e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "convert it to PNG, JPEG, WAV or MP3 with a command", format, args...)
	e.Field = "path"
	return e
}

func audioType(head []byte) string {
	start := string(head[:min(len(head), 64)])
	switch kind := http.DetectContentType(head); {
	case kind == "audio/wave":
		return "audio/wav"
	case strings.HasPrefix(kind, "audio/"):
		return kind
	case kind == "application/ogg" && !strings.Contains(start, "theora"):
		return "audio/ogg"
	case strings.HasPrefix(start, "fLaC"):
		return "audio/flac"
	case strings.Index(start, "ftypM4A") == 4:
		return "audio/mp4"
	case len(head) > 1 && head[0] == 0xff && head[1]&0xe6 == 0xe2: // a layer III frame
		return "audio/mpeg"
	}
	return ""
}
