package media

import (
	"bytes"
	"image"
	"image/draw"
	"image/jpeg"
	"image/png"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// fit stores img in m within the limits. It prefers PNG, which keeps plots sharp.
func fit(m *skerryv1.Media, img image.Image) error {
	for side := maxSide; ; side = side * 3 / 4 {
		img = shrink(img, side)
		var out bytes.Buffer
		err := png.Encode(&out, img)
		if m.MediaType = "image/png"; out.Len() > maxBytes {
			out.Reset()
			m.MediaType, err = "image/jpeg", jpeg.Encode(&out, img, nil)
		}
		if err != nil || out.Len() <= maxBytes {
			m.Data, m.Width, m.Height = out.Bytes(), uint32(img.Bounds().Dx()), uint32(img.Bounds().Dy())
			return err
		}
	}
}

// shrink averages pixels over a white background, so that thin lines survive. It
// buffers one row, where the kernels of x/image/draw need hundreds of megabytes.
func shrink(src image.Image, side int) *image.RGBA {
	b := src.Bounds()
	longest := max(b.Dx(), b.Dy(), side)
	w, h := max(1, b.Dx()*side/longest), max(1, b.Dy()*side/longest)
	dst, row := image.NewRGBA(image.Rect(0, 0, w, h)), image.NewRGBA(image.Rect(0, 0, b.Dx(), 1))
	sums, counts := make([]int, 4*w), make([]int, w)
	for y := range h {
		clear(sums)
		clear(counts)
		for from := y * b.Dy() / h; from < (y+1)*b.Dy()/h; from++ {
			draw.Draw(row, row.Rect, image.White, image.Point{}, draw.Src)
			draw.Draw(row, row.Rect, src, b.Min.Add(image.Pt(0, from)), draw.Over)
			for x := range b.Dx() {
				to := x * w / b.Dx()
				counts[to]++
				for c := range 4 {
					sums[4*to+c] += int(row.Pix[4*x+c])
				}
			}
		}
		for i, sum := range sums {
			dst.Pix[y*dst.Stride+i] = uint8(sum / counts[i/4])
		}
	}
	return dst
}
