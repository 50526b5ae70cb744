package object

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// Encoder appends the primitives of the object encodings (docs/develop/cas-format.md).
type Encoder struct{ B []byte }

func (e *Encoder) U8(v byte)        { e.B = append(e.B, v) }
func (e *Encoder) Uvarint(v uint64) { e.B = binary.AppendUvarint(e.B, v) }
func (e *Encoder) Varint(v int64)   { e.B = binary.AppendVarint(e.B, v) }
func (e *Encoder) Digest(d Digest)  { e.B = append(e.B, d[:]...) }

func (e *Encoder) Str(s string) {
	e.Uvarint(uint64(len(s)))
	e.B = append(e.B, s...)
}

func (e *Encoder) Time(t time.Time) { e.Stamp(StampOf(t)) }

func (e *Encoder) Stamp(t Stamp) {
	e.Varint(t.Sec)
	e.Uvarint(uint64(t.Nsec))
}

// Stamp is a time as file systems keep it; unlike nanoseconds in an int64 it
// holds every year.
type Stamp struct {
	Sec  int64
	Nsec int32 // 0 to 999,999,999
}

func StampOf(t time.Time) Stamp { return Stamp{t.Unix(), int32(t.Nanosecond())} }

func (t Stamp) Time() time.Time { return time.Unix(t.Sec, int64(t.Nsec)) }

func (t Stamp) Before(o Stamp) bool { return t.Sec < o.Sec || t.Sec == o.Sec && t.Nsec < o.Nsec }

var errEncoding = errors.New("encoding is not canonical")

// Decoder reads the same primitives strictly: only the one encoding that
// encoder makes is accepted. The first error stays.
type Decoder struct {
	B   []byte
	Err error
}

func (d *Decoder) Fail(what string) {
	if d.Err == nil {
		d.Err = fmt.Errorf("%s: %w: %w", what, errEncoding, ErrCorrupt)
	}
	d.B = nil
}

func (d *Decoder) Take(n uint64, what string) []byte {
	if n > uint64(len(d.B)) {
		d.Fail(what)
		return nil
	}
	out := d.B[:n]
	d.B = d.B[n:]
	return out
}

func (d *Decoder) U8(what string) byte {
	if b := d.Take(1, what); b != nil {
		return b[0]
	}
	return 0
}

func (d *Decoder) Uvarint(what string) uint64 {
	v, n := binary.Uvarint(d.B)
	if n <= 0 || n > 1 && d.B[n-1] == 0 {
		d.Fail(what)
		return 0
	}
	d.B = d.B[n:]
	return v
}

func (d *Decoder) Varint(what string) int64 {
	v := d.Uvarint(what)
	return int64(v>>1) ^ -int64(v&1)
}

// UpTo reads a number that must not pass limit.
func (d *Decoder) UpTo(limit uint64, what string) uint64 {
	v := d.Uvarint(what)
	if v > limit {
		d.Fail(what)
		return 0
	}
	return v
}

func (d *Decoder) Str(limit uint64, what string) string {
	return string(d.Take(d.UpTo(limit, what), what))
}

func (d *Decoder) Digest(what string) Digest {
	var out Digest
	copy(out[:], d.Take(DigestSize, what))
	return out
}

func (d *Decoder) Stamp(what string) Stamp {
	return Stamp{d.Varint(what), int32(d.UpTo(999_999_999, what))}
}

func (d *Decoder) Time(what string) time.Time { return d.Stamp(what).Time() }

// Count reads how many items follow; each needs at least size bytes, so a
// short input cannot make the reader allocate much.
func (d *Decoder) Count(size int, what string) int {
	return int(d.UpTo(uint64(len(d.B)/size), what))
}

// Magic checks the four bytes that start each metadata object: "SK", a
// letter, the version.
func (d *Decoder) Magic(letter byte, version byte, what string) {
	b := d.Take(4, what)
	if b == nil {
		return
	}
	if b[0] != 'S' || b[1] != 'K' || b[2] != letter {
		d.Fail(what)
		return
	}
	if b[3] != version {
		d.Err, d.B = &VersionError{What: what, Got: uint64(b[3]), Want: uint64(version)}, nil
	}
}

// End returns the first error; bytes left over are one.
func (d *Decoder) End(what string) error {
	if d.Err == nil && len(d.B) != 0 {
		d.Fail(what + " has bytes left over")
	}
	return d.Err
}

func (e *Encoder) Flag(v bool) {
	if v {
		e.U8(1)
	} else {
		e.U8(0)
	}
}
