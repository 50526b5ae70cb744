package envdproto

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
)

func TestBadRequestsAreRefusedByName(t *testing.T) {
	manyArgs := append([]byte{0x0a, 0x80, 0x80, 0x20}, bytes.Repeat([]byte{0x12, 0}, 1<<18)...)
	for _, c := range []struct{ procedure, request, want string }{
		{"Start", "\x28\x01", "field 5 of request is not supported"},
		{"Start", "\x0a\x02\x48\x01", "field 9 of request.process is not supported"},
		{"Start", "\x08\x01", "field 1 of request is not supported by Skerry, or has another type"},
		{"Start", "\x0a\x05\x0a", "not valid protobuf"},
		{"Start", "\x1a\x01\xff", "not valid protobuf"},
		{"Start", string(manyArgs), "too large"},
		{"SendSignal", "\x10\x02", "signal: the value 2 is not supported"},
	} {
		_, err := Lookup("/process.Process/" + c.procedure).RequestAsJSON([]byte(c.request))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %.20q: got %v, want %q", c.procedure, c.request, err, c.want)
		}
	}
}

func FuzzRequestAsJSON(f *testing.F) {
	paths := slices.Sorted(maps.Keys(procedures))
	for i := range paths {
		f.Add(uint8(i), []byte("\x0a\x02\x08\x01"))
		f.Add(uint8(i), []byte("\x0a\x0b\x0a\x01a\x1a\x06\x0a\x01k\x12\x01v\x20\x00"))
	}
	f.Fuzz(func(t *testing.T, which uint8, data []byte) {
		text, err := Lookup(paths[int(which)%len(paths)]).RequestAsJSON(data)
		if err == nil && !json.Valid(text) {
			t.Errorf("%q gives %q", data, text)
		}
		if err != nil && len(err.Error()) > 2000 {
			t.Errorf("%q: %v", data, err)
		}
	})
}
