package wire

import (
	"reflect"
	"testing"
)

func TestMalformedInputRequests(t *testing.T) {
	good := InputRequest{Writer: "w", Offset: 7, Data: []byte("data"), Close: true}
	if q, ok := ParseInputRequest(good.Encode()); !ok || !reflect.DeepEqual(q, good) {
		t.Errorf("%+v became %+v", good, q)
	}
	for name, b := range map[string][]byte{
		"short":       []byte("input 123"),
		"long writer": append(InputRequest{}.Encode()[:inputHeader-1], 200, 'x'),
		"much data":   InputRequest{Data: make([]byte, MaxInputChunk+1)}.Encode(),
	} {
		if _, ok := ParseInputRequest(b); ok {
			t.Errorf("%s is accepted", name)
		}
	}
}

// What init sends is what the shim reads.
func TestUsageEncoding(t *testing.T) {
	want := Usage{UserMicros: 1, SystemMicros: 2, MaxRSSBytes: 3, ReadBytes: 4, WrittenBytes: 5}
	if got, ok := ParseUsage(EncodeUsage(want)); !ok || got != want {
		t.Errorf("got %+v, %v", got, ok)
	}
	if _, ok := ParseUsage([]byte{MsgUsage, 1}); ok {
		t.Error("a short message was taken")
	}
}
