package cas

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"
)

// A truncated archive or download ends with io.ErrUnexpectedEOF.
func TestPutFileFailsIfItsSourceIsCutOff(t *testing.T) {
	s := openStore(t, memoryDir(t), Config{})
	for _, size := range []int{0, 100, ChunkedFrom, ChunkedFrom + 100} {
		content := randomBytes(1, size)
		cut := io.MultiReader(bytes.NewReader(content), iotest.ErrReader(io.ErrUnexpectedEOF))
		if _, err := s.PutFile(t.Context(), cut); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("cut off after %d bytes: %v", size, err)
		}
		x, err := s.PutFile(t.Context(), iotest.DataErrReader(bytes.NewReader(content)))
		if err != nil || x.Digest != DigestOf(content) {
			t.Errorf("%d complete bytes: %+v, %v", size, x, err)
		}
	}
}
