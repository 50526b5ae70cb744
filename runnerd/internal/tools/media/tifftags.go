package media

import (
	"encoding/binary"
	"errors"
	"io"
	"math"
	"strings"
)

// The tags of TIFF 6.0 and its extensions that affect the picture.
const (
	tagSubfileType  = 254
	tagWidth        = 256
	tagHeight       = 257
	tagBits         = 258
	tagCompression  = 259
	tagPhotometric  = 262
	tagFillOrder    = 266
	tagStripOffsets = 273
	tagOrientation  = 274
	tagSamples      = 277
	tagRowsPerStrip = 278
	tagStripSizes   = 279
	tagPlanar       = 284
	tagPredictor    = 317
	tagColorMap     = 320
	tagTileWidth    = 322
	tagTileHeight   = 323
	tagTileOffsets  = 324
	tagTileSizes    = 325
	tagExtraSamples = 338
	tagSampleFormat = 339
	tagJPEGTables   = 347
	tagSubsampling  = 530
	tagNoData       = 42113 // GDAL's
)

const (
	maxTags     = 4096
	maxTagBytes = 8 << 20
	maxPages    = 1000
	maxOffset   = 1 << 60 // sums of offsets fit an int64
)

var errDamaged = errors.New("its structure is invalid")

// typeSizes has the sizes of the integer, text and byte types.
var typeSizes = map[uint64]uint64{1: 1, 2: 1, 3: 2, 4: 4, 6: 1, 7: 1, 8: 2, 9: 4, 16: 8}

// tiffFile is a TIFF or BigTIFF file, or the Exif block of another format.
type tiffFile struct {
	io.ReaderAt
	order binary.ByteOrder
	word  uint64 // size of an offset
}

// directory has the tags of one page. Values are read on demand.
type directory struct {
	tiffFile
	entries map[uint64][]byte
	next    uint64
}

func isTIFF(head []byte) bool {
	start := string(head[:min(len(head), 4)])
	return start == "II*\x00" || start == "MM\x00*" || start == "II+\x00" || start == "MM\x00+"
}

func firstDirectory(r io.ReaderAt) (*directory, error) {
	f := tiffFile{r, binary.LittleEndian, 4}
	head, err := f.read(0, 4)
	if err != nil || !isTIFF(head) {
		return nil, errDamaged
	}
	if head[0] == 'M' {
		f.order = binary.BigEndian
	}
	if f.number(head[2:]) == '+' {
		f.word = 8
	}
	offset, err := f.read(f.word, f.word)
	if err != nil {
		return nil, err
	}
	return f.directoryAt(f.number(offset))
}

func (f tiffFile) read(offset, size uint64) ([]byte, error) {
	if size > maxTagBytes || offset > maxOffset {
		return nil, errDamaged
	}
	data := make([]byte, size)
	_, err := io.ReadFull(io.NewSectionReader(f, int64(offset), int64(size)), data)
	return data, err
}

// number decodes an unsigned integer of up to eight bytes.
func (f tiffFile) number(b []byte) (n uint64) {
	if f.order == binary.BigEndian {
		return bigEndian(b)
	}
	for i, x := range b {
		n |= uint64(x) << (8 * i)
	}
	return n
}

func (f tiffFile) directoryAt(offset uint64) (*directory, error) {
	countSize, entrySize := uint64(2), 4+2*f.word
	if f.word == 8 {
		countSize = 8
	}
	count, err := f.read(offset, countSize)
	if err != nil || f.number(count) > maxTags {
		return nil, errDamaged
	}
	table, err := f.read(offset+countSize, f.number(count)*entrySize)
	if err != nil {
		return nil, err
	}
	d := &directory{tiffFile: f, entries: map[uint64][]byte{}}
	if next, err := f.read(offset+countSize+uint64(len(table)), f.word); err == nil {
		d.next = f.number(next)
	}
	for ; len(table) > 0; table = table[entrySize:] {
		d.entries[f.number(table[:2])] = table[2:entrySize]
	}
	return d, nil
}

// raw returns up to most values of a tag, and the size of one. A missing or damaged tag has none.
func (d *directory) raw(tag, most uint64) (data []byte, size uint64) {
	e := d.entries[tag]
	if e == nil || typeSizes[d.number(e[:2])] == 0 {
		return nil, 1
	}
	size, count, value := typeSizes[d.number(e[:2])], d.number(e[2:2+d.word]), e[2+d.word:]
	if count <= d.word/size {
		return value[:min(count, most)*size], size
	}
	data, err := d.read(d.number(value), min(count, most)*size)
	if err != nil {
		return nil, 1
	}
	return data, size
}

func (d *directory) list(tag uint64, most int) (values []uint64) {
	for data, size := d.raw(tag, uint64(most)); len(data) > 0; data = data[size:] {
		values = append(values, d.number(data[:size]))
	}
	return values
}

// value returns the first value of a tag.
func (d *directory) value(tag uint64, absent int) int {
	if values := d.list(tag, 1); len(values) > 0 {
		return int(min(values[0], math.MaxInt32))
	}
	return absent
}

func (d *directory) text(tag uint64) string {
	data, _ := d.raw(tag, 64)
	return strings.Trim(string(data), "\x00 ")
}

// firstPage returns the first page that is no preview or mask, and counts such pages up to
// maxPages. If there is none, it returns d and 0.
func (d *directory) firstPage() (first *directory, pages int) {
	const previewOrMask = 1 | 4
	first = d
	for seen := map[uint64]bool{0: true}; d != nil && len(seen) <= maxPages; {
		if d.value(tagSubfileType, 0)&previewOrMask == 0 {
			if pages++; pages == 1 {
				first = d
			}
		}
		if seen[d.next] {
			break
		}
		seen[d.next] = true
		d, _ = d.directoryAt(d.next) // the pages before a damaged one are still usable
	}
	return first, pages
}
