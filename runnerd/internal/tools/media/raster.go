package media

import (
	"fmt"
	"image"
	"image/color"
	"math"
	"slices"
)

// Sample formats, with TIFF's numbers.
const (
	unsigned = 1 + iota
	signed
	float
)

type model int

const (
	gray model = iota
	invertedGray
	paletted
	rgb
	yCbCr
	cmyk
)

// colors is the number of channels without alpha.
func (m model) colors() int {
	return [...]int{gray: 1, invertedGray: 1, paletted: 1, rgb: 3, yCbCr: 3, cmyk: 4}[m]
}

// raster has the samples of an image as the file stores them.
type raster struct {
	width, height, channels int
	bits, format            int
	model                   model
	// alpha is the last channel.
	alpha, premultiplied bool
	palette              []color.NRGBA
	noData               *float64
	data                 []byte // interleaved and big-endian
}

// rasterOf returns nil for an image whose values never need scaling.
func rasterOf(img image.Image) *raster {
	r := &raster{width: img.Bounds().Dx(), height: img.Bounds().Dy(), channels: 1, bits: 16, format: unsigned}
	switch img := img.(type) {
	case *image.Gray:
		r.data, r.bits = img.Pix, 8
	case *image.Gray16:
		r.data = img.Pix
	case *image.RGBA64:
		r.data, r.model, r.channels, r.alpha, r.premultiplied = img.Pix, rgb, 4, true, true
	case *image.NRGBA64:
		r.data, r.model, r.channels, r.alpha = img.Pix, rgb, 4, true
	}
	if len(r.data) != r.width*r.height*r.channels*r.size() { // also a JPEG with padded rows
		return nil
	}
	return r
}

// size is the number of bytes of a sample.
func (r *raster) size() int { return (r.bits + 7) / 8 }

func bigEndian(b []byte) (n uint64) {
	for _, x := range b {
		n = n<<8 | uint64(x)
	}
	return n
}

func (r *raster) set(i int, sample uint64) {
	sample &= math.MaxUint64 >> (64 - r.bits)
	for at := (i+1)*r.size() - 1; at >= i*r.size(); at-- {
		r.data[at], sample = byte(sample), sample>>8
	}
}

func (r *raster) at(i int) float64 {
	n := bigEndian(r.data[i*r.size() : (i+1)*r.size()])
	switch {
	case r.format == unsigned:
		return float64(n)
	case r.format == signed:
		return float64(int64(n<<(64-r.bits)) >> (64 - r.bits))
	case r.bits == 16:
		return halfFloat(n)
	case r.bits == 32:
		return float64(math.Float32frombits(uint32(n)))
	}
	return math.Float64frombits(n)
}

func halfFloat(n uint64) float64 {
	sign, exponent, fraction := 1-2*float64(n>>15), int(n>>10&31), float64(n&1023)
	switch exponent {
	case 0:
		return sign * math.Ldexp(fraction, -24)
	case 31:
		return math.NaN()
	}
	return sign * math.Ldexp(1024+fraction, exponent-25)
}

// full is the value that the format means by white, or by opaque.
func (r *raster) full() float64 {
	switch r.format {
	case float:
		return 1
	case signed:
		return math.Ldexp(1, r.bits-1) - 1
	}
	return math.Ldexp(1, r.bits) - 1
}

func (r *raster) missing(v float64) bool {
	return math.IsNaN(v) || math.IsInf(v, 0) || r.noData != nil && v == *r.noData && r.model.colors() == 1
}

// extent summarizes the color samples.
type extent struct {
	least, most float64
	low, high   float64 // without the outer 0.1%, estimated
	missing     int
}

func (r *raster) measure() extent {
	e := extent{least: math.Inf(1), most: math.Inf(-1)}
	pixels, colors := r.width*r.height, r.model.colors()
	var sampled []float64
	step := pixels>>16 | 1
	for p := range pixels {
		for c := range colors {
			v := r.at(p*r.channels + c)
			if r.missing(v) {
				e.missing++
				continue
			}
			if e.least, e.most = min(e.least, v), max(e.most, v); p%step == 0 {
				sampled = append(sampled, v)
			}
		}
	}
	if slices.Sort(sampled); len(sampled) > 0 {
		outer := len(sampled) / 1000
		e.low, e.high = sampled[outer], sampled[len(sampled)-1-outer]
	}
	return e
}

// window returns the values to show as black and white. A photograph keeps the range of its
// format. A measurement, which often fills a small part of that, is scaled to its own.
func (r *raster) window(p *picture) (black, white float64) {
	full, kind := r.full(), fmt.Sprintf("%d-bit%s", r.bits, [...]string{signed: " signed", float: " floating-point"}[r.format])
	plain := r.format == unsigned && r.bits <= 8
	if r.model == paletted || plain && (r.bits < 8 || r.model != gray) {
		return 0, full
	}
	e := r.measure()
	if e.missing > 0 {
		p.note("%d missing or infinite values are black", e.missing)
	}
	const darkest = 16 // below it, an 8-bit image looks black; masks of labels are like that
	switch {
	case plain && (e.most >= darkest || e.most == 0), e.least > e.most:
		return 0, full
	case e.least == e.most:
		p.note("all %s values are %.6g", kind, e.most)
		return 0, full
	case r.model == cmyk, r.model == rgb && e.least >= 0 && e.most <= full && e.high > full/4:
		p.note("%s values were reduced to 8 bits", kind)
		return 0, full
	case e.low < e.high && e.high-e.low < (e.most-e.least)/2:
		p.note("%s values range from %.6g to %.6g; %.6g to %.6g were scaled to the display range, and outliers clipped", kind, e.least, e.most, e.low, e.high)
		return e.low, e.high
	}
	p.note("%s values from %.6g to %.6g were scaled to the display range", kind, e.least, e.most)
	return e.least, e.most
}

// render stores the raster in p with 8 bits per sample.
func (r *raster) render(p *picture) {
	black, white := r.window(p)
	if r.model == cmyk {
		p.note(fromCMYK)
	}
	img, full, colors := image.NewNRGBA(image.Rect(0, 0, r.width, r.height)), r.full(), r.model.colors()
	for i := range r.width * r.height {
		var s [4]uint8
		opacity, gain := 1.0, 1.0
		if r.alpha {
			opacity = r.at(i*r.channels+colors) / full
		}
		if r.premultiplied && opacity > 0 {
			gain = 1 / opacity
		}
		for c := range colors {
			v := r.at(i*r.channels + c)
			if s[c] = toByte((v*gain - black) / (white - black)); r.model == invertedGray {
				s[c] = ^s[c]
			}
			if r.missing(v) {
				s[c] = 0
			}
		}
		pixel := r.color(i, s)
		pixel.A = toByte(opacity)
		img.SetNRGBA(i%r.width, i/r.width, pixel)
	}
	p.Image = img
}

// color converts the scaled samples of pixel i.
func (r *raster) color(i int, s [4]uint8) (c color.NRGBA) {
	switch r.model {
	case gray, invertedGray:
		c.R, c.G, c.B = s[0], s[0], s[0]
	case paletted:
		c = r.palette[int(r.at(i*r.channels))]
	case rgb:
		c.R, c.G, c.B = s[0], s[1], s[2]
	case yCbCr:
		c.R, c.G, c.B = color.YCbCrToRGB(s[0], s[1], s[2])
	case cmyk:
		c.R, c.G, c.B = color.CMYKToRGB(s[0], s[1], s[2], s[3])
	}
	return c
}

// toByte maps 0..1 to 0..255, and NaN to 0.
func toByte(v float64) uint8 {
	if v > 0 {
		return uint8(min(v, 1)*255 + 0.5)
	}
	return 0
}
