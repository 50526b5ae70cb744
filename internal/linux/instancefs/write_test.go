package instancefs

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"
)

// A stream that is cut anywhere is never taken for a whole one.
func FuzzFrames(f *testing.F) {
	f.Add([]byte("some content"), uint8(4), uint16(9))
	f.Add([]byte("\x00\x00\x00\x00"), uint8(0), uint16(4))
	f.Fuzz(func(t *testing.T, content []byte, size uint8, cut uint16) {
		var stream bytes.Buffer
		for _, frame := range append(slices.Collect(slices.Chunk(content, int(size)+1)), nil) {
			if err := WriteFrame(&stream, frame); err != nil {
				t.Fatal(err)
			}
		}
		part := stream.Bytes()[:int(cut)%stream.Len()]
		if _, err := io.ReadAll(&frameReader{from: bytes.NewReader(part)}); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%d of %d bytes: %v", len(part), stream.Len(), err)
		}
		if got, err := io.ReadAll(&frameReader{from: &stream}); err != nil || !bytes.Equal(got, content) {
			t.Errorf("%q, %v", got, err)
		}
	})
}
