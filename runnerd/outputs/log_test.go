package outputs

import (
	"testing"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

func TestReadLogJoinsRecordsAndReportsGaps(t *testing.T) {
	s, err := Open(t.TempDir(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pages := map[uint64]supervisor.LogPage{
		0: {Next: 3, Records: []supervisor.LogRecord{{Stream: supervisor.Stdout, Data: []byte("a\xc3")}, {Cursor: 2, Stream: supervisor.Stderr, Data: []byte("e")}}},
		3: {Next: 18, EOF: true, Records: []supervisor.LogRecord{{Cursor: 3, Stream: supervisor.Stdout, Data: []byte("\xa9\x1b[m")}, {Cursor: 17, Stream: supervisor.Stdout, Data: []byte("z")}}},
	}
	got, err := s.ReadLog(t.Context(), func(cursor uint64) (supervisor.LogPage, error) { return pages[cursor], nil }, &skerryv1.ReadOutputRequest{})
	const gap = "\n[... log retention dropped 10 bytes of stdout and stderr ...]\n"
	if err != nil || got.DroppedBytes != 10 || got.Text != "aé"+gap+"z\n--- stderr ---\ne"+gap {
		t.Error(got, err)
	}
}
