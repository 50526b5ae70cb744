package media

import (
	"cmp"
	"fmt"
	"image/color"
	"io"
	"slices"
	"strconv"

	"skerry.internal/proto/problem"
)

// x/image/tiff reads only unsigned, interleaved samples of 1, 8 or 16 bits, which
// excludes much of what instruments write. Only its decompressors are used here.

// maxSampleBytes limits the samples of a page, before and after they are unpacked.
const maxSampleBytes = 512 << 20

// photometrics maps PhotometricInterpretation to a color model.
var photometrics = map[int]model{0: invertedGray, 1: gray, 2: rgb, 3: paletted, 5: cmyk, 6: yCbCr}

func readTIFF(file io.ReaderAt) (picture, error) {
	d, err := firstDirectory(file)
	if err != nil {
		return picture{}, err
	}
	d, pages := d.firstPage()
	p := picture{orientation: d.value(tagOrientation, 1)}
	switch {
	case pages == 0:
		p.note("only the file's preview is shown")
	case pages >= maxPages:
		p.note("only page 1 of at least %d is shown", pages)
	case pages > 1:
		p.note("only page 1 of %d is shown", pages)
	}
	r, err := d.raster()
	if err != nil {
		return p, err
	}
	p.pixels = r.width * r.height
	samples := d.value(tagSamples, 1)
	if samples > r.channels {
		p.note("only %d of %d channels shown, starting with the first", r.channels, samples)
	}
	blocks, err := d.blocks(r, samples)
	if err == nil {
		err = blocks.decode()
	}
	if err == nil {
		r.render(&p)
	}
	return p, err
}

// raster describes the page's samples, without reading them.
func (d *directory) raster() (*raster, error) {
	r := &raster{width: d.value(tagWidth, 0), height: d.value(tagHeight, 0), bits: d.value(tagBits, 1), format: d.value(tagSampleFormat, unsigned)}
	if err := checkSize(r.width, r.height); err != nil {
		return nil, err
	}
	if r.format == 4 { // "undefined"
		r.format = unsigned
	}
	mixed := slices.ContainsFunc(d.list(tagBits, 8), func(bits uint64) bool { return bits != uint64(r.bits) })
	if mixed || r.bits < 1 || r.bits > 64 || r.format < unsigned || r.format > float || r.format == float && !slices.Contains([]int{16, 32, 64}, r.bits) {
		return nil, fmt.Errorf("samples of format %d with %v bits are not supported", r.format, d.list(tagBits, 8))
	}
	if value, err := strconv.ParseFloat(d.text(tagNoData), 64); err == nil {
		if r.bits == 32 && r.format == float {
			value = float64(float32(value))
		}
		r.noData = &value
	}
	return r, d.setColors(r)
}

func (d *directory) setColors(r *raster) error {
	photometric, known := d.value(tagPhotometric, 1), false
	if r.model, known = photometrics[photometric]; !known {
		return fmt.Errorf("photometric interpretation %d is not supported", photometric)
	}
	if r.model == yCbCr && embedsImages(d.value(tagCompression, 1)) {
		r.model = rgb
	}
	if r.model == yCbCr && (r.bits != 8 || !slices.Equal(d.list(tagSubsampling, 2), []uint64{1, 1}) && d.entries[tagSubsampling] != nil) {
		return fmt.Errorf("YCbCr with %d bits and subsampling %v is not supported", r.bits, d.list(tagSubsampling, 2))
	}
	r.channels = r.model.colors()
	switch samples, extra := d.value(tagSamples, 1), d.value(tagExtraSamples, 0); {
	case samples < r.channels:
		return errDamaged
	case samples > r.channels && (extra == 1 || extra == 2):
		r.channels, r.alpha, r.premultiplied = r.channels+1, true, extra == 1
	}
	if r.model != paletted {
		return nil
	}
	n := 1 << min(r.bits, 16)
	table := d.list(tagColorMap, 3*n)
	if len(table) != 3*n || r.bits > 16 || r.format != unsigned {
		return errDamaged
	}
	shift := 8
	if slices.Max(table) < 256 { // some writers store 8-bit colors
		shift = 0
	}
	for i := range n {
		r.palette = append(r.palette, color.NRGBA{uint8(table[i] >> shift), uint8(table[n+i] >> shift), uint8(table[2*n+i] >> shift), 255})
	}
	return nil
}

// blocks are the strips or tiles of a page.
type blocks struct {
	*directory
	into           *raster
	width, height  int // of one block
	across, down   int
	planes         int // that are read
	samples        int // per pixel of one plane
	offsets, sizes []uint64
}

func (d *directory) blocks(r *raster, samples int) (*blocks, error) {
	b := &blocks{directory: d, into: r, width: r.width, height: min(cmp.Or(d.value(tagRowsPerStrip, 0), r.height), r.height), planes: 1, samples: samples}
	offsets, sizes := uint64(tagStripOffsets), uint64(tagStripSizes)
	if d.entries[tagTileWidth] != nil {
		b.width, b.height, offsets, sizes = d.value(tagTileWidth, 0), d.value(tagTileHeight, 0), tagTileOffsets, tagTileSizes
	}
	if d.value(tagPlanar, 1) == 2 {
		b.planes, b.samples = r.channels, 1
	}
	if min(b.width, b.height) < 1 || max(b.width, b.height) > maxFileSide || b.width*b.height > maxPixels || b.width*b.samples > 1<<22 {
		return nil, errDamaged
	}
	b.across, b.down = (r.width+b.width-1)/b.width, (r.height+b.height-1)/b.height
	if b.across*b.width*r.height*b.planes*b.samples*r.size() > maxSampleBytes {
		return nil, problem.Limit("path", "512 MiB of samples in an image", "crop it or select channels with a command")
	}
	n := b.across * b.down * b.planes
	if b.offsets, b.sizes = d.list(offsets, n), d.list(sizes, n); len(b.offsets) < n || len(b.sizes) < n {
		return nil, errDamaged
	}
	if max(slices.Max(b.offsets), slices.Max(b.sizes)) > maxOffset {
		return nil, errDamaged
	}
	return b, nil
}

func (b *blocks) decode() error {
	r := b.into
	r.data = make([]byte, r.width*r.height*r.channels*r.size())
	packed, row := make([]byte, (b.width*b.samples*r.bits+7)/8), make([]uint64, b.width*b.samples)
	predictor := b.value(tagPredictor, 1)
	if predictor > 3 || predictor == 3 && r.format != float {
		return fmt.Errorf("predictor %d is not supported", predictor)
	}
	for i, offset := range b.offsets {
		if b.sizes[i] == 0 { // a sparse file
			continue
		}
		plane, left, top := i/(b.across*b.down), i%b.across*b.width, i/b.across%b.down*b.height
		rows := min(b.height, r.height-top)
		in, err := b.open(io.NewSectionReader(b, int64(offset), int64(b.sizes[i])), rows)
		for y := top; y < top+rows && err == nil; y++ {
			if _, err = io.ReadFull(in, packed); err == nil {
				b.unpack(row, packed, predictor)
				b.store(row, plane, left, y)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// unpack splits a row into samples and undoes its predictor.
func (b *blocks) unpack(row []uint64, packed []byte, predictor int) {
	bits, size := b.into.bits, b.into.size()
	clear(row)
	switch {
	case predictor == 3: // differences of bytes, sorted by significance
		for i := range packed {
			if i >= b.samples {
				packed[i] += packed[i-b.samples]
			}
			row[i%len(row)] = row[i%len(row)]<<8 | uint64(packed[i])
		}
	case bits%8 == 0:
		for i := range row {
			row[i] = b.number(packed[i*size : (i+1)*size])
		}
	default:
		for bit := range len(row) * bits {
			row[bit/bits] = row[bit/bits]<<1 | uint64(packed[bit/8]>>(7-bit%8)&1)
		}
	}
	for i := b.samples; predictor == 2 && i < len(row); i++ {
		row[i] += row[i-b.samples]
	}
}

func (b *blocks) store(row []uint64, plane, left, y int) {
	r := b.into
	for x := range min(b.width, r.width-left) {
		for c := range min(b.samples, r.channels) {
			r.set((y*r.width+left+x)*r.channels+plane+c, row[x*b.samples+c])
		}
	}
}
