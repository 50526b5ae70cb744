// Package media prepares untrusted images and audio for a model.
package media

import (
	"context"
	"fmt"
	"image"
	_ "image/gif" // registers the format
	"io"
	"net/http"
	"runtime/debug"
	"strings"
	"time"

	"connectrpc.com/connect"
	_ "golang.org/x/image/bmp"  // registers the format
	_ "golang.org/x/image/tiff" // registers the format
	_ "golang.org/x/image/webp" // registers the format

	"skerry.internal/internal/decodelimit"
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
	if size > maxFileBytes {
		return nil, problem.Limit("path", "64 MiB for a media file", "make a smaller copy with a command")
	}
	head, err := io.ReadAll(io.NewSectionReader(file, 0, min(size, maxBytes)))
	if err != nil {
		return nil, err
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

func readImage(file io.ReaderAt, size int64, head []byte) (*skerryv1.Media, error) {
	c, format, err := image.DecodeConfig(io.NewSectionReader(file, 0, size))
	if err != nil || c.Width <= 0 || c.Height <= 0 {
		return nil, unsupported("the file (%s) is not a supported image or audio file", http.DetectContentType(head))
	}
	if max(c.Width, c.Height) > maxFileSide || c.Width*c.Height > maxPixels {
		return nil, problem.Limit("path", "36 megapixels and 65536 pixels a side", fmt.Sprintf("crop or resize the %dx%d image with a command", c.Width, c.Height))
	}
	if c.Width*c.Height > maxPixels/4 {
		defer debug.FreeOSMemory() // otherwise the next images add to its garbage
	}
	// Small images are decoded too, because a damaged one fails the model's whole request.
	img, _, err := image.Decode(io.NewSectionReader(file, 0, size))
	if err != nil || img.Bounds().Empty() {
		return nil, unsupported("the %s image is incomplete, damaged or of an unsupported kind", format)
	}
	m := &skerryv1.Media{Data: head, MediaType: "image/" + format, Width: uint32(c.Width), Height: uint32(c.Height)}
	m.OriginalWidth, m.OriginalHeight = m.Width, m.Height
	if size <= maxBytes && max(c.Width, c.Height) <= maxSide && format != "bmp" && format != "tiff" {
		return m, nil
	}
	return m, fit(m, img)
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
