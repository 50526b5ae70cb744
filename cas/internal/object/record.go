package object

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// Kind says what a record was written as. It is a hint for collection and
// recovery: an object's identity is its digest alone.
type Kind uint8

// The kinds of record.
const (
	KindBlob      Kind = 1
	KindChunkList Kind = 2
	KindDirectory Kind = 3
	KindCommit    Kind = 4
)

type codec uint8

const (
	codecRaw  codec = 0
	CodecZstd codec = 1
)

const (
	RecordHeaderSize = 64
	// MaxObjectSize bounds one object, stored or not, and so what a damaged
	// or hostile header can make a reader allocate.
	MaxObjectSize = 1 << 30
)

var (
	RecordMagic = [4]byte{'S', 'K', 'R', 1}
	Castagnoli  = crc32.MakeTable(crc32.Castagnoli)

	errRecordMagic  = errors.New("record magic is wrong")
	errRecordCRC    = errors.New("record header checksum is wrong")
	errRecordFields = errors.New("record header has impossible fields")
)

// Checksum is the CRC-32C of b.
func Checksum(b []byte) uint32 { return crc32.Checksum(b, Castagnoli) }

// AppendChecksum appends the CRC-32C of b to it, little-endian.
func AppendChecksum(b []byte) []byte { return binary.LittleEndian.AppendUint32(b, Checksum(b)) }

// CutChecksum takes the checksum off the end of b, and reports whether it is
// right.
func CutChecksum(b []byte) ([]byte, bool) {
	if len(b) < 4 {
		return nil, false
	}
	body := b[:len(b)-4]
	return body, Checksum(body) == binary.LittleEndian.Uint32(b[len(body):])
}

// RecordHeader precedes each object in a pack.
type RecordHeader struct {
	Kind       Kind
	Codec      codec
	Digest     Digest
	Size       uint64 // uncompressed
	Stored     uint64 // bytes that follow the header
	PayloadCRC uint32 // CRC-32C of those bytes
}

// Put writes h into b[:recordHeaderSize].
func (h *RecordHeader) Put(b []byte) {
	copy(b, RecordMagic[:])
	b[4], b[5], b[6], b[7] = byte(h.Kind), byte(h.Codec), 0, 0
	copy(b[8:40], h.Digest[:])
	binary.LittleEndian.PutUint64(b[40:], h.Size)
	binary.LittleEndian.PutUint64(b[48:], h.Stored)
	binary.LittleEndian.PutUint32(b[56:], h.PayloadCRC)
	binary.LittleEndian.PutUint32(b[60:], Checksum(b[:60]))
}

// ParseRecordHeader reads and checks b[:recordHeaderSize].
func ParseRecordHeader(b []byte) (RecordHeader, error) {
	var h RecordHeader
	if len(b) < RecordHeaderSize || [4]byte(b[:4]) != RecordMagic {
		return h, errRecordMagic
	}
	if Checksum(b[:60]) != binary.LittleEndian.Uint32(b[60:]) {
		return h, errRecordCRC
	}
	h.Kind, h.Codec = Kind(b[4]), codec(b[5])
	copy(h.Digest[:], b[8:40])
	h.Size = binary.LittleEndian.Uint64(b[40:])
	h.Stored = binary.LittleEndian.Uint64(b[48:])
	h.PayloadCRC = binary.LittleEndian.Uint32(b[56:])
	return h, h.check(b[6], b[7])
}

func (h *RecordHeader) check(reserved0, reserved1 byte) error {
	ok := h.Kind >= KindBlob && h.Kind <= KindCommit && h.Codec <= CodecZstd &&
		h.Size <= MaxObjectSize && h.Stored <= MaxObjectSize &&
		(h.Codec != codecRaw || h.Size == h.Stored) && reserved0 == 0 && reserved1 == 0
	if !ok {
		return errRecordFields
	}
	return nil
}

// Open checks payload against h and returns the content, which may alias
// payload.
func (h *RecordHeader) Open(payload []byte) ([]byte, error) { return h.OpenInto(payload, nil) }

// OpenInto is Open with memory for the content.
func (h *RecordHeader) OpenInto(payload []byte, s *Scratch) ([]byte, error) {
	if uint64(len(payload)) != h.Stored || Checksum(payload) != h.PayloadCRC {
		return nil, errors.New("payload checksum is wrong")
	}
	content, err := Decompress(h.Codec, payload, h.Size, s)
	if err != nil {
		return nil, fmt.Errorf("decompress: %w", err)
	}
	if DigestOf(content) != h.Digest {
		return nil, errors.New("content does not match its digest")
	}
	return content, nil
}
