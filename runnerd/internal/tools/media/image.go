package media

import (
	"bytes"
	"errors"
	"fmt"
	"image"
	_ "image/gif" // registers the format
	"io"
	"net/http"
	"runtime/debug"

	_ "golang.org/x/image/bmp"  // registers the format
	_ "golang.org/x/image/webp" // registers the format

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const fromCMYK = "CMYK was converted to RGB without a color profile"

// picture is a decoded image. Its notes say how it differs from the file.
type picture struct {
	image.Image
	orientation int // as in Exif
	notes       []string
	pixels      int // set before they are decoded
}

func (p *picture) note(format string, args ...any) {
	p.notes = append(p.notes, fmt.Sprintf(format, args...))
}

func checkSize(width, height int) error {
	if width <= 0 || height <= 0 {
		return errDamaged
	}
	if max(width, height) > maxFileSide || width*height > maxPixels {
		return problem.Limit("path", "36 megapixels and 65536 pixels a side", fmt.Sprintf("crop or resize the %dx%d image with a command", width, height))
	}
	return nil
}

func readImage(file io.ReaderAt, size int64, head []byte) (*skerryv1.Media, error) {
	// Small images are decoded too, because a damaged one fails the model's whole request.
	p, format, err := decode(io.NewSectionReader(file, 0, size), head)
	if p.pixels > maxPixels/4 {
		defer debug.FreeOSMemory() // otherwise the next images add to its garbage
	}
	if errors.As(err, new(*problem.Error)) {
		return nil, err
	} else if err != nil {
		return nil, unsupported("the %s image is incomplete, damaged or of an unsupported kind: %.200v", format, err)
	}
	width, height := p.Bounds().Dx(), p.Bounds().Dy()
	m := &skerryv1.Media{Data: head, MediaType: "image/" + format, Width: uint32(width), Height: uint32(height), OriginalWidth: uint32(width), OriginalHeight: uint32(height)}
	turned := p.orientation >= 2 && p.orientation <= 8
	if size <= maxBytes && max(width, height) <= maxSide && format != "bmp" && format != "tiff" && !turned && len(p.notes) == 0 {
		return m, nil
	}
	if o, ok := p.Image.(interface{ Opaque() bool }); ok && !o.Opaque() {
		p.note("transparent areas are white")
	}
	small := shrink(p.Image, maxSide)
	if turned {
		p.note("rotated or mirrored as its orientation tag (%d) says", p.orientation)
		if small = upright(small, p.orientation); transposes(p.orientation) {
			m.OriginalWidth, m.OriginalHeight = m.OriginalHeight, m.OriginalWidth
		}
	}
	m.Notes = p.notes
	return m, fit(m, small)
}

func decode(file *io.SectionReader, head []byte) (p picture, format string, err error) {
	if isTIFF(head) {
		p, err = readTIFF(file)
		return p, "tiff", err
	}
	c, format, err := image.DecodeConfig(io.NewSectionReader(file, 0, file.Size()))
	if format == "" {
		return p, "", unsupported("the file (%s) is not a supported image or audio file", http.DetectContentType(head))
	}
	if err == nil {
		err = checkSize(c.Width, c.Height)
	}
	if err != nil {
		return p, format, err
	}
	p.pixels = c.Width * c.Height
	var data bytes.Buffer
	in := io.TeeReader(file, &data)
	if p.Image, _, err = image.Decode(in); err == nil && p.Bounds().Empty() {
		err = errDamaged
	}
	_, _ = io.Copy(io.Discard, in) // the rest has only metadata and other frames
	meta := metadataOf(format, data.Bytes())
	if err != nil && format == "webp" && meta.frames > 0 {
		err = errors.New("animated WebP is not supported")
	}
	if err == nil {
		p.adjust(meta)
	}
	return p, format, err
}

// adjust does for a decoded image what a viewer does.
func (p *picture) adjust(meta metadata) {
	if p.orientation = meta.orientation(); meta.frames > 1 {
		p.note("only frame 1 of %d is shown", meta.frames)
	}
	if _, ok := p.Image.(*image.CMYK); ok {
		p.note(fromCMYK)
	}
	if r := rasterOf(p.Image); r != nil {
		r.render(p)
	}
}
