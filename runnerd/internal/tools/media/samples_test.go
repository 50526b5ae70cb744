package media

import (
	"archive/zip"
	"bytes"
	"image"
	"io/fs"
	"strings"
	"testing"
)

// samples returns the files that testdata/samples.py describes.
func samples(t testing.TB) map[string][]byte {
	archive, err := zip.OpenReader("testdata/samples.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	files := map[string][]byte{}
	for _, f := range archive.File {
		if files[f.Name], err = fs.ReadFile(archive, f.Name); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

// wantText has a part of each sample's notes or error. The others have no notes.
var wantText = map[string]string{
	"gray-12in16.tif": "16-bit values from 0 to 4095", "gray-12in16.png": "16-bit values from 0 to 4095", "gray-packed12.tif": "12-bit values",
	"gray-bigendian.tif": "0 to 4095", "gray-bigtiff.tif": "0 to 4095", "gray-offset.tif": "30000 to 30273", "gray-inverted.tif": "0 to 4095",
	"gray-int16.tif": "signed values from -1000 to 2000", "gray-uint32.tif": "0 to 3e+09", "gray-labels.tif": "0 to 3",
	"gray-float16.tif": "floating-point values from 0 to 1", "gray-float32.tif": "-3e-09 to 3e-09", "gray-float64.tif": "0 to 300",
	"gray-nan.tif": "72 missing", "gray-nodata.tif": "72 missing", "gray-hotpixel.tif": "0 to 65535; 0 to 4095",
	"gray-stack.tif": "page 1 of 5", "gray-channels.tif": "1 of 5 channels", "gray-alpha.tif": "transparent", "color-alpha.tif": "transparent",
	"color-16.tif": "reduced to 8 bits", "color-12in16.tif": "0 to 4080", "color-float.tif": "reduced to 8 bits",
	"color-cmyk.tif": "CMYK", "color-cmyk.jpg": "CMYK", "color-cmykjpeg.tif": "CMYK", "color-frames.gif": "frame 1 of 3", "color-frames.png": "frame 1 of 3",
	"refused-lzma.tif": "LZMA", "refused-complex.tif": "format 6", "refused-lab.tif": "interpretation 8", "refused-frames.webp": "animated",
}

var quadrants = map[string][4][3]int{
	"gray":    {{0, 0, 0}, {85, 85, 85}, {170, 170, 170}, {255, 255, 255}},
	"color":   {{255, 0, 0}, {0, 255, 0}, {0, 0, 255}, {255, 255, 255}},
	"bilevel": {{0, 0, 0}, {0, 0, 0}, {255, 255, 255}, {255, 255, 255}},
}

func TestSamplesLookAsInAViewer(t *testing.T) {
	files := samples(t)
	for name := range wantText {
		if files[name] == nil {
			t.Errorf("%s is missing", name)
		}
	}
	for name, data := range files {
		t.Run(name, func(t *testing.T) {
			kind, _, _ := strings.Cut(name, "-")
			want := wantText[name]
			if strings.Contains(name, "turned") {
				want = "orientation"
			}
			m, err := Read(t.Context(), bytes.NewReader(data), int64(len(data)))
			if kind == "refused" || err != nil {
				if kind != "refused" || err == nil || !strings.Contains(err.Error(), want) {
					t.Fatalf("want %q: %v", want, err)
				}
				return
			}
			if notes := strings.Join(m.Notes, "; "); !strings.Contains(notes, want) || want == "" && notes != "" {
				t.Errorf("want %q in the notes: %q", want, notes)
			}
			img, _, err := image.Decode(bytes.NewReader(m.Data))
			if err != nil || img.Bounds() != image.Rect(0, 0, 43, 24) || m.OriginalWidth != 43 {
				t.Fatal(m.Width, m.Height, m.OriginalWidth, err)
			}
			wantQuadrants(t, img, quadrants[kind])
		})
	}
}

func wantQuadrants(t *testing.T, img image.Image, colors [4][3]int) {
	const tolerance = 4 // for JPEG
	for y := range 24 {
		for x := range 43 {
			r, g, b, _ := img.At(x, y).RGBA()
			want := colors[y/12*2+x/24]
			for c, got := range []uint32{r, g, b} {
				if d := int(got>>8) - want[c]; max(d, -d) > tolerance {
					t.Fatalf("pixel %d,%d is %v, want %v", x, y, img.At(x, y), want)
				}
			}
		}
	}
}

func TestFirstPageOfALargeStack(t *testing.T) {
	m, err := Read(t.Context(), bytes.NewReader(samples(t)["gray-stack.tif"]), 1<<40)
	if err != nil || m.GetWidth() != 43 {
		t.Error(m.GetWidth(), err)
	}
}

func FuzzRead(f *testing.F) {
	for _, data := range samples(f) {
		f.Add(data)
		f.Add(data[:len(data)/2])
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := Read(t.Context(), bytes.NewReader(data), int64(len(data)))
		if err != nil || m.Width == 0 {
			return
		}
		if _, _, err := image.Decode(bytes.NewReader(m.Data)); err != nil || len(m.Data) > maxBytes {
			t.Error(len(m.Data), err)
		}
	})
}
