package media

import (
	"bufio"
	"bytes"
	"compress/zlib"
	"fmt"
	"image"
	"image/color"
	"io"
	"math/bits"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/image/ccitt"
	"golang.org/x/image/tiff/lzw"
)

// embedsImages reports a compression whose blocks are JPEG, PNG or WebP files.
func embedsImages(compression int) bool {
	return compression == 7 || compression == 34933 || compression == 50001
}

// open returns the decompressed rows of a block.
func (b *blocks) open(block *io.SectionReader, rows int) (io.Reader, error) {
	compression := b.value(tagCompression, 1)
	if embedsImages(compression) {
		return b.openImage(block, rows)
	}
	var in io.Reader = block
	if b.value(tagFillOrder, 1) == 2 {
		in = reversedBits{in}
	}
	switch compression {
	case 0, 1:
		return in, nil
	case 3:
		return ccitt.NewReader(in, ccitt.MSB, ccitt.Group3, b.width, rows, &ccitt.Options{Invert: true}), nil
	case 4:
		return ccitt.NewReader(in, ccitt.MSB, ccitt.Group4, b.width, rows, &ccitt.Options{Invert: true}), nil
	case 5:
		return lzw.NewReader(in, lzw.MSB, 8), nil
	case 8, 32946:
		return zlib.NewReader(in)
	case 32773:
		return &packBits{in: bufio.NewReader(in)}, nil
	case 50000: // without concurrency, the decoder needs no Close
		return zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(128<<20))
	}
	name := map[int]string{2: " (CCITT RLE)", 6: " (old JPEG)", 33003: " (JPEG 2000)", 33005: " (JPEG 2000)", 34712: " (JPEG 2000)", 34887: " (LERC)", 34925: " (LZMA)"}[compression]
	return nil, fmt.Errorf("compression %d%s is not supported", compression, name)
}

func (b *blocks) openImage(block *io.SectionReader, rows int) (io.Reader, error) {
	if b.into.bits != 8 || b.samples > 4 || b.samples == 2 {
		return nil, fmt.Errorf("this compression is not supported with %d channels of %d bits", b.samples, b.into.bits)
	}
	var head []byte
	if b.value(tagCompression, 1) == 7 {
		head = b.jpegHead()
	}
	file := func() io.Reader { // head replaces the block's start marker
		return io.MultiReader(bytes.NewReader(head), io.NewSectionReader(block, int64(min(len(head), 2)), block.Size()))
	}
	const padding = 16
	if c, _, err := image.DecodeConfig(file()); err != nil {
		return nil, err
	} else if c.Width > b.width+padding || c.Height > b.height+padding {
		return nil, errDamaged
	}
	img, _, err := image.Decode(file())
	if err != nil {
		return nil, err
	}
	samples := make([]byte, 0, rows*b.width*b.samples)
	for i := range rows * b.width {
		at := img.At(i%b.width, i/b.width)
		c := color.NRGBAModel.Convert(at).(color.NRGBA)
		if ink, ok := at.(color.CMYK); ok {
			c = color.NRGBA{^ink.C, ^ink.M, ^ink.Y, ^ink.K} // image/jpeg assumes Photoshop's inverted inks
		}
		samples = append(samples, []byte{c.R, c.G, c.B, c.A}[:b.samples]...)
	}
	return bytes.NewReader(samples), nil
}

// jpegHead returns a start marker and the segments that the blocks share.
func (b *blocks) jpegHead() []byte {
	head := []byte("\xff\xd8")
	if b.samples == 4 { // image/jpeg needs Adobe's segment, here for untransformed channels
		head = append(head, "\xff\xee\x00\x0eAdobe\x00\x64\x00\x00\x00\x00\x00"...)
	}
	if tables, _ := b.raw(tagJPEGTables, 1<<16); len(tables) > 4 {
		head = append(head, tables[2:len(tables)-2]...)
	}
	return head
}

type reversedBits struct{ in io.Reader }

// Read implements io.Reader.
func (r reversedBits) Read(p []byte) (int, error) {
	n, err := r.in.Read(p)
	for i := range n {
		p[i] = bits.Reverse8(p[i])
	}
	return n, err
}

// packBits decodes TIFF's run-length encoding.
type packBits struct {
	in     *bufio.Reader
	buffer [128]byte
	run    []byte
}

// Read implements io.Reader.
func (r *packBits) Read(p []byte) (int, error) {
	for len(r.run) == 0 {
		code, err := r.in.ReadByte()
		switch n := int(int8(code)); {
		case err != nil:
		case n >= 0:
			r.run = r.buffer[:n+1]
			_, err = io.ReadFull(r.in, r.run)
		case n > -128:
			code, err = r.in.ReadByte()
			r.run = r.buffer[:1-n]
			for i := range r.run {
				r.run[i] = code
			}
		}
		if err != nil {
			return 0, err
		}
	}
	n := copy(p, r.run)
	r.run = r.run[n:]
	return n, nil
}
