package media

import (
	"bytes"
	"encoding/binary"
	"image"
)

// metadata is what the standard decoders skip.
type metadata struct {
	exif   []byte
	frames int
}

// metadataOf walks the segments of a JPEG, PNG, WebP or GIF file, as far as they are valid.
func metadataOf(format string, file []byte) (m metadata) {
	switch format {
	case "jpeg":
		m.exif = jpegExif(skip(file, 2))
	case "png":
		for rest := skip(file, 8); len(rest) >= 12; rest = skip(rest, 12+int(binary.BigEndian.Uint32(rest))) {
			switch string(rest[4:8]) {
			case "eXIf":
				m.exif = rest[8:]
			case "acTL":
				m.frames = int(binary.BigEndian.Uint32(rest[8:]))
			}
		}
	case "webp":
		for rest := skip(file, 12); len(rest) >= 8; rest = skip(rest, 8+(int(binary.LittleEndian.Uint32(rest[4:]))+1)&^1) {
			switch string(rest[:4]) {
			case "EXIF":
				m.exif = rest[8:]
			case "ANMF":
				m.frames++
			}
		}
	case "gif":
		m.frames = gifFrames(file)
	}
	return m
}

func skip(b []byte, n int) []byte { return b[min(n, len(b)):] }

const exifPrefix = "Exif\x00\x00"

func jpegExif(rest []byte) []byte {
	const app1, startOfScan = 0xe1, 0xda
	for ; len(rest) >= 4 && rest[0] == 0xff && rest[1] != startOfScan; rest = skip(rest, 2+int(binary.BigEndian.Uint16(rest[2:]))) {
		if rest[1] == app1 && bytes.HasPrefix(rest[4:], []byte(exifPrefix)) {
			return rest[4:]
		}
	}
	return nil
}

func gifFrames(file []byte) (frames int) {
	// afterColors skips a descriptor and the color table that its flags announce.
	afterColors := func(b []byte, size, flagsAt int) []byte {
		if len(b) > flagsAt && b[flagsAt]&0x80 != 0 {
			size += 3 << (b[flagsAt]&7 + 1)
		}
		return skip(b, size)
	}
	for rest := afterColors(file, 13, 10); len(rest) > 0 && (rest[0] == ',' || rest[0] == '!'); rest = skip(rest, 1) {
		if rest[0] == ',' {
			frames, rest = frames+1, skip(afterColors(rest, 10, 9), 1)
		} else {
			rest = skip(rest, 2)
		}
		for len(rest) > 0 && rest[0] != 0 {
			rest = skip(rest, 1+int(rest[0]))
		}
	}
	return frames
}

func (m metadata) orientation() int {
	d, err := firstDirectory(bytes.NewReader(bytes.TrimPrefix(m.exif, []byte(exifPrefix))))
	if err != nil {
		return 1
	}
	return d.value(tagOrientation, 1)
}

// upright applies an Exif orientation from 2 to 8.
func upright(src *image.RGBA, orientation int) *image.RGBA {
	w, h := src.Rect.Dx(), src.Rect.Dy()
	dst := image.NewRGBA(src.Rect)
	if transposes(orientation) {
		dst = image.NewRGBA(image.Rect(0, 0, h, w))
	}
	for y := range h {
		for x := range w {
			right, bottom := w-1-x, h-1-y
			to := [...]image.Point{2: {right, y}, 3: {right, bottom}, 4: {x, bottom}, 5: {y, x}, 6: {bottom, x}, 7: {bottom, right}, 8: {y, right}}[orientation]
			dst.SetRGBA(to.X, to.Y, src.RGBAAt(x, y))
		}
	}
	return dst
}

func transposes(orientation int) bool { return orientation >= 5 }
