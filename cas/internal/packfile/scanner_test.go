package packfile

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"skerry.internal/cas/internal/object"
	"skerry.internal/cas/internal/packindex"
)

// FuzzRecord: a scanner of any bytes ends, and what it calls good is good.
func FuzzRecord(f *testing.F) {
	content := bytes.Repeat([]byte("record "), 200)
	h := object.RecordHeader{Kind: object.KindBlob, Digest: object.DigestOf(content), Size: uint64(len(content)), Stored: uint64(len(content))}
	h, payload := new(object.Scratch).Compress(h, content)
	f.Add(encodeRecord(h, payload))
	f.Add(append([]byte("junk"), encodeRecord(h, payload)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		sc := NewScanner(bytes.NewReader(b), 0, int64(len(b)))
		err := sc.ScanAll(func(rec Scanned) error {
			if rec.Off < 0 || rec.Off+object.RecordHeaderSize+int64(rec.Header.Stored) > int64(len(b)) {
				return fmt.Errorf("record at %d lies outside", rec.Off)
			}
			if content, err := rec.Header.Open(rec.Payload); err == nil && object.DigestOf(content) != rec.Header.Digest {
				return errors.New("opened content has another digest")
			}
			return nil
		}, func(*Damage) {})
		if err != nil {
			t.Fatal(err)
		}
	})
}

func encodeRecord(h object.RecordHeader, payload []byte) []byte {
	w := &Writer{maxSize: 1 << 20, index: packindex.New()}
	h.PayloadCRC = object.Checksum(payload)
	if err := w.write(&h, payload); err != nil {
		panic(err)
	}
	return w.buf
}
