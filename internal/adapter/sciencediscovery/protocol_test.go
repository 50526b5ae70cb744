package sciencediscovery

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestSignatureWindow(t *testing.T) {
	h := http.Header{"X-Science-Execution-Timestamp": {"1700000000000"}, "X-Science-Execution-Signature": {"eae236574b702cac5e527e9fc57cf124ef6dd67684ec67c7ce4a689199b8b7c2"}}
	for skew, want := range map[int64]bool{30000: true, -30000: true, 30001: false, -30001: false} {
		now := time.UnixMilli(1700000000000 + skew)
		if validSignature("token", h, []byte("{}"), now) != want || validSignature("token", h, []byte("{ }"), now) {
			t.Errorf("wrong result at %d ms", skew)
		}
	}
}

func TestRosterReusesOnlyDeletedWorkspaces(t *testing.T) {
	var r roster
	for i := range 901 {
		if _, err := r.assign(fmt.Sprint(i)); (err == nil) != (i < 900) {
			t.Fatalf("workspace %d: %v", i, err)
		}
	}
	r.Emptied = []int{3, 7}
	r.assign("3")
	if slot, err := r.assign("new"); slot != 7 || err != nil {
		t.Errorf("slot %d, %v", slot, err)
	}
	if slot, err := r.assign("7"); err == nil {
		t.Errorf("the deleted key got slot %d", slot)
	}
}

func FuzzChunks(f *testing.F) {
	f.Add(strings.Repeat("图", 3000), uint16(4097))
	f.Fuzz(func(t *testing.T, text string, arrived uint16) {
		got := ""
		for i, end := range []int{min(int(arrived), len(text)), len(text)} {
			page := &skerryv1.ReadExecutionLogsResponse{End: i == 1, Records: []*skerryv1.LogRecord{{Cursor: uint64(len(got)), Data: []byte(text[len(got):end])}}}
			for _, c := range chunksOf(page) {
				if got += c.Text; int(c.Cursor) != len(got) || len(c.Text) > 4096 || utf8.ValidString(text) && !utf8.ValidString(c.Text) {
					t.Fatalf("bad chunk %+v", c)
				}
			}
		}
		if got != text {
			t.Errorf("got %q", got)
		}
	})
}
