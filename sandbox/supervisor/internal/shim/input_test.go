package shim

import (
	"bytes"
	"testing"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// The rules of offsets, without a command (I3).
func TestInputOffsets(t *testing.T) {
	type step struct {
		q    wire.InputRequest
		want wire.InputAnswer
	}
	send := func(writer string, offset uint64, data string) wire.InputRequest {
		return wire.InputRequest{Writer: writer, Offset: offset, Data: []byte(data)}
	}
	closing := func(q wire.InputRequest) wire.InputRequest { q.Close = true; return q }
	for name, tc := range map[string]struct {
		steps []step
		text  string
	}{
		"one after the other": {[]step{
			{send("a", 0, "ab"), wire.InputAnswer{Accepted: 2, Written: 2}},
			{send("a", 2, "c"), wire.InputAnswer{Accepted: 3, Written: 1}},
		}, "abc"},
		"a repetition": {[]step{
			{send("a", 0, "ab"), wire.InputAnswer{Accepted: 2, Written: 2}},
			{send("a", 0, "ab"), wire.InputAnswer{Accepted: 2, Written: 2}},
			{send("a", 2, "c"), wire.InputAnswer{Accepted: 3, Written: 1}},
			{send("a", 0, "ab"), wire.InputAnswer{Accepted: 3, Written: 2}},
		}, "abc"},
		"a longer repetition": {[]step{
			{send("a", 0, "ab"), wire.InputAnswer{Accepted: 2, Written: 2}},
			{send("a", 0, "abcd"), wire.InputAnswer{Accepted: 4, Written: 4}},
		}, "abcd"},
		"a gap": {[]step{
			{send("a", 0, "ab"), wire.InputAnswer{Accepted: 2, Written: 2}},
			{send("a", 3, "d"), wire.InputAnswer{Accepted: 2, Refusal: wire.RefusedGap}},
			{send("a", 1<<63, "d"), wire.InputAnswer{Accepted: 2, Refusal: wire.RefusedGap}},
		}, "ab"},
		"two writers": {[]step{
			{send("a", 0, "ab"), wire.InputAnswer{Accepted: 2, Written: 2}},
			{send("b", 0, "xy"), wire.InputAnswer{Accepted: 2, Refusal: wire.RefusedConflict}},
			{send("b", 2, "xy"), wire.InputAnswer{Accepted: 4, Written: 2}},
			{send("a", 2, "c"), wire.InputAnswer{Accepted: 4, Refusal: wire.RefusedConflict}},
			{send("a", 4, "c"), wire.InputAnswer{Accepted: 5, Written: 1}},
		}, "abxyc"},
		"a repetition over another's write": {[]step{
			{send("a", 0, "ab"), wire.InputAnswer{Accepted: 2, Written: 2}},
			{send("b", 2, "xy"), wire.InputAnswer{Accepted: 4, Written: 2}},
			{send("a", 0, "ab"), wire.InputAnswer{Accepted: 4, Written: 2}},
			{send("a", 0, "abc"), wire.InputAnswer{Accepted: 4, Written: 2}},
		}, "abxy"},
		"close": {[]step{
			{closing(send("a", 0, "ab")), wire.InputAnswer{Accepted: 2, Written: 2, Closed: true}},
			{closing(send("a", 0, "ab")), wire.InputAnswer{Accepted: 2, Written: 2, Closed: true}},
			{send("a", 2, "c"), wire.InputAnswer{Accepted: 2, Closed: true}},
		}, "ab"},
		"close of one who is behind": {[]step{
			{send("a", 0, "ab"), wire.InputAnswer{Accepted: 2, Written: 2}},
			{closing(send("b", 0, "")), wire.InputAnswer{Accepted: 2, Refusal: wire.RefusedConflict}},
			{closing(send("b", 2, "")), wire.InputAnswer{Accepted: 2, Closed: true}},
		}, "ab"},
		"a question": {[]step{
			{send("a", 0, "ab"), wire.InputAnswer{Accepted: 2, Written: 2}},
			{send("", 0, ""), wire.InputAnswer{Accepted: 2}},
		}, "ab"},
	} {
		t.Run(name, func(t *testing.T) {
			in := newInput(&wire.Input{}, nil)
			for i, s := range tc.steps {
				q, ok := wire.ParseInputRequest(s.q.Encode())
				if !ok {
					t.Fatal("a request that was encoded cannot be parsed")
				}
				if got := in.accept(q); got != s.want {
					t.Errorf("step %d: %+v, want %+v", i, got, s.want)
				}
			}
			if string(in.pending) != tc.text {
				t.Errorf("taken %q, want %q", in.pending, tc.text)
			}
		})
	}
}

// What the shim holds is bounded, by bytes and by writers.
func TestInputIsBounded(t *testing.T) {
	in := newInput(&wire.Input{}, nil)
	chunk := bytes.Repeat([]byte("x"), wire.MaxInputChunk)
	for i := range 3 {
		a := in.accept(wire.InputRequest{Writer: "a", Offset: in.total, Data: chunk})
		want := wire.MaxInputChunk
		if i == 2 {
			want = 0
		}
		if a.Written != want {
			t.Fatalf("chunk %d: %d bytes taken, want %d", i, a.Written, want)
		}
	}
	if !in.full() || cap(in.pending) != wire.InputBuffer {
		t.Errorf("full %v, room for %d bytes", in.full(), cap(in.pending))
	}
	for i := range 100 {
		in.pending = in.pending[:0]
		in.accept(wire.InputRequest{Writer: string(rune('a' + i)), Offset: in.total, Data: []byte("y")})
	}
	if len(in.writers) > maxWriters {
		t.Errorf("%d writers are remembered", len(in.writers))
	}
}
