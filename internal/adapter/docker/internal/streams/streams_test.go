package streams

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// logged formats a log that has one record of size bytes per second.
func logged(t *testing.T, lines Lines, text string, size int) string {
	t.Helper()
	var log []*skerryv1.LogRecord
	for data := range slices.Chunk([]byte(text), size) {
		log = append(log, &skerryv1.LogRecord{Cursor: uint64(len(log) * size), Data: data, Time: &timestamppb.Timestamp{Seconds: int64(len(log))}})
	}
	var got strings.Builder
	out := Output{To: &got, Raw: true, Stdout: true, Lines: &lines}
	if err := out.page(log, uint64(len(text))); err != nil {
		t.Fatal(err)
	}
	if err := out.FlushTail(); err != nil {
		t.Fatal(err)
	}
	return got.String()
}

func TestLinesUseTimes(t *testing.T) {
	for want, lines := range map[string]Lines{
		"bbb\n": {Tail: -1, Since: time.Unix(1, 0), Until: time.Unix(2, 0)},
		"1970-01-01T00:00:01.000000000Z bbb\n1970-01-01T00:00:03.000000000Z c": {Tail: 2, Timestamps: true},
	} {
		if got := logged(t, lines, "a\nbbb\nc", 2); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func FuzzTail(f *testing.F) {
	for tail := range int8(7) {
		f.Add("one\n\nthree\nfour", tail-1, uint8(2))
	}
	f.Fuzz(func(t *testing.T, text string, tail int8, size uint8) {
		want := slices.Collect(strings.Lines(text))
		if tail >= 0 {
			want = want[max(len(want)-int(tail), 0):]
		}
		if got := logged(t, Lines{Tail: int(tail)}, text, int(size)+1); got != strings.Join(want, "") {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestOutputMarksGaps(t *testing.T) {
	const first, last = "\nskerry: 4 bytes of output are missing here\n", "\nskerry: 3 bytes of output are missing here\n"
	for withStderr, want := range map[bool][2]string{true: {"a", first + "b" + last}, false: {"a" + first + last, ""}} {
		var frames, stdout, stderr bytes.Buffer
		out := Output{To: &frames, Stdout: true, Stderr: withStderr}
		if err := out.page([]*skerryv1.LogRecord{{Data: []byte("a")}, {Cursor: 5, Stream: "stderr", Data: []byte("b")}}, 9); err != nil {
			t.Fatal(err)
		}
		out.Fail(out.Incomplete())
		_, err := stdcopy.StdCopy(&stdout, &stderr, &frames)
		if got := [2]string{stdout.String(), stderr.String()}; got != want || err == nil || !strings.Contains(err.Error(), "7 bytes") {
			t.Errorf("got %q and %v, want %q and 7 missing bytes", got, err, want)
		}
	}
}

func TestParseKeys(t *testing.T) {
	for text, want := range map[string]string{"": "\x10\x11", "ctrl-@,d,ctrl-_": "\x00d\x1f", "ctrl-": "", "ctrl-1": "", "ab": ""} {
		if k, err := ParseKeys(text, true); string(k.sequence) != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q, %v", text, k.sequence, err)
		}
	}
	k, _ := ParseKeys("", false)
	if data, detached := k.scan([]byte("\x10\x11")); detached || len(data) != 2 {
		t.Error("input without a terminal was changed")
	}
}

func FuzzKeys(f *testing.F) {
	f.Add("", "a\x10b\x10\x10\x11c", uint8(0))
	f.Add("a,a,b", "xaaab", uint8(9))
	f.Add("a,b", "aca", uint8(1))
	f.Fuzz(func(t *testing.T, keys, input string, size uint8) {
		k, err := ParseKeys(keys, true)
		if err != nil {
			return
		}
		var got, data []byte
		var detached bool
		for chunk := range slices.Chunk([]byte(input), int(size)+1) {
			if !detached {
				data, detached = k.scan(chunk)
				got = append(got, data...)
			}
		}
		want, _, found := strings.Cut(input, string(k.sequence))
		if string(got)+string(k.held) != want || detached != found || !bytes.HasPrefix(k.sequence, k.held) {
			t.Errorf("passed %q, held %q, detached %v", got, k.held, detached)
		}
	})
}
