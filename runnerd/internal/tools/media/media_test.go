package media

import (
	"bytes"
	"image"
	"image/png"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func noise(t *testing.T, w, h int) []byte {
	t.Helper()
	img := image.NewGray(image.Rect(0, 0, w, h))
	_, _ = rand.NewChaCha8([32]byte{}).Read(img.Pix)
	var out bytes.Buffer
	if err := png.Encode(&out, img); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func TestImagesFit(t *testing.T) {
	for _, c := range []struct{ w, h, wantW, wantH int }{{20, 10, 20, 10}, {3136, 20, 1568, 10}, {1, 5000, 1, 1568}, {600, 600, 600, 600}} {
		data := noise(t, c.w, c.h)
		m, err := Read(t.Context(), bytes.NewReader(data), int64(len(data)))
		if err != nil {
			t.Fatal(err)
		}
		got, format, err := image.DecodeConfig(bytes.NewReader(m.Data))
		if err != nil || got.Width != c.wantW || got.Height != c.wantH || m.MediaType != "image/"+format || len(m.Data) > maxBytes {
			t.Errorf("%v: %v, %s, %d bytes, %v", c, got, m.MediaType, len(m.Data), err)
		}
	}
}

// slowFile stands for a decoder that works for a second on each 4 KiB.
type slowFile struct{ *bytes.Reader }

func (f slowFile) ReadAt(p []byte, offset int64) (int, error) {
	<-time.After(time.Duration(len(p)) * time.Second / 4096)
	return f.Reader.ReadAt(p, offset)
}

func TestSlowImageIsStopped(t *testing.T) {
	data := noise(t, 600, 600)
	synctest.Test(t, func(t *testing.T) {
		_, err := Read(t.Context(), slowFile{bytes.NewReader(data)}, int64(len(data)))
		if err == nil || !strings.Contains(err.Error(), "30 seconds") {
			t.Error(err)
		}
	})
}

// The oversized files are only headers, so a limit must apply before decoding.
func TestRefusals(t *testing.T) {
	for want, c := range map[string]struct {
		head string
		size int64
	}{
		"64 MiB":          {"", 1 << 40},
		"36 megapixels":   {"GIF89a\xff\xff\xff\xff\x00\x00\x00", 13},
		"256 KiB":         {"RIFF0000WAVEfmt ", 1 << 20},
		"application/pdf": {"%PDF-1.4", 8},
		"incomplete":      {string(noise(t, 20, 20)), 100},
	} {
		if _, err := Read(t.Context(), strings.NewReader(c.head), c.size); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %s: %v", want, err)
		}
	}
}
