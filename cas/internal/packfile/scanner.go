package packfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"skerry.internal/cas/internal/object"
	"skerry.internal/cas/internal/packindex"
)

// Scanned is one record found by a packScanner.
type Scanned struct {
	Off     int64
	Header  object.RecordHeader
	Payload []byte // valid until the next call
}

func (s *Scanned) Loc(pack uint64) packindex.Loc {
	return packindex.Loc{Pack: pack, Off: s.Off, Stored: s.Header.Stored, Size: s.Header.Size}
}

// Damage is a record that does not hold what it should.
type Damage struct {
	Off    int64
	Header object.RecordHeader // zero when it is damaged itself
	Reason string
}

// Indexable returns the record's place when its header is good.
func (d *Damage) Indexable(pack uint64) (packindex.Entry, bool) {
	h := &d.Header
	return packindex.Entry{Digest: h.Digest, Loc: packindex.Loc{Pack: pack, Off: d.Off, Stored: h.Stored, Size: h.Size}}, !h.Digest.IsZero()
}

func (d *Damage) Error() string { return fmt.Sprintf("damaged record at %d: %s", d.Off, d.Reason) }

// Scanner reads records one after another. After a damage whose header
// was good it stands behind that record; after one whose header was bad it
// stands on it, and resync looks for the next.
type Scanner struct {
	R        io.ReaderAt
	Off, end int64
	buf      []byte
	bufOff   int64
}

const scanBuffer = 1 << 20

func NewScanner(r io.ReaderAt, from, end int64) *Scanner {
	return &Scanner{R: r, Off: from, end: end}
}

// window returns n bytes at off, or fewer at the end of the pack.
func (s *Scanner) window(off, n int64) ([]byte, error) {
	n = min(n, s.end-off)
	if off >= s.bufOff && off+n <= s.bufOff+int64(len(s.buf)) {
		return s.buf[off-s.bufOff:][:n], nil
	}
	want := min(max(n, scanBuffer), s.end-off)
	if int64(cap(s.buf)) < want {
		s.buf = make([]byte, want)
	}
	s.buf, s.bufOff = s.buf[:want], off
	got, err := s.R.ReadAt(s.buf, off)
	if Unreadable(err) {
		got, err = readAround(s.R, s.buf, off)
	}
	s.buf = s.buf[:got]
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return s.buf[:min(n, int64(got))], nil
}

// Unreadable reports whether a disk lost what it was asked for.
func Unreadable(err error) bool {
	return errors.Is(err, unix.EIO) || errors.Is(err, unix.EBADMSG) || errors.Is(err, unix.EUCLEAN)
}

// SectorBytes is how little is given up where the disk cannot read.
const SectorBytes = 4096

// readAround reads like ReadAt, with zeros in the place of what the disk cannot
// read: they show as damage.
func readAround(r io.ReaderAt, b []byte, off int64) (n int, err error) {
	for n < len(b) && err == nil {
		part := b[n:min(len(b), n+SectorBytes-int((off+int64(n))%SectorBytes))]
		var got int
		if got, err = r.ReadAt(part, off+int64(n)); Unreadable(err) {
			clear(part)
			got, err = len(part), nil
		}
		n += got
	}
	return n, err
}

// Next returns the record at the scanner's place, io.EOF at the end, a
// *damage, or an error of the disk.
func (s *Scanner) Next() (Scanned, error) {
	if s.Off >= s.end {
		return Scanned{}, io.EOF
	}
	head, err := s.window(s.Off, object.RecordHeaderSize)
	if err != nil {
		return Scanned{}, err
	}
	h, err := object.ParseRecordHeader(head)
	if err != nil {
		return Scanned{}, &Damage{Off: s.Off, Reason: err.Error()}
	}
	rec := Scanned{Off: s.Off, Header: h}
	total := object.RecordHeaderSize + int64(h.Stored)
	if s.Off+total > s.end {
		return Scanned{}, &Damage{Off: s.Off, Header: h, Reason: "record is cut off"}
	}
	all, err := s.window(s.Off, total)
	if err != nil {
		return Scanned{}, err
	}
	s.Off += total
	rec.Payload = all[object.RecordHeaderSize:]
	if int64(len(all)) < total || object.Checksum(rec.Payload) != h.PayloadCRC {
		return Scanned{}, &Damage{Off: rec.Off, Header: h, Reason: "payload checksum is wrong"}
	}
	return rec, nil
}

// Resync moves to the next place behind the present one where a record's
// header is good, and reports whether there is one.
func (s *Scanner) Resync() (bool, error) {
	for s.Off++; s.Off < s.end; {
		w, err := s.window(s.Off, scanBuffer/2)
		if err != nil {
			return false, err
		}
		i := bytes.Index(w, object.RecordMagic[:])
		if i < 0 {
			s.Off += max(1, int64(len(w))-int64(len(object.RecordMagic))+1)
			continue
		}
		s.Off += int64(i)
		head, err := s.window(s.Off, object.RecordHeaderSize)
		if err != nil {
			return false, err
		}
		if h, err := object.ParseRecordHeader(head); err == nil && s.Off+object.RecordHeaderSize+int64(h.Stored) <= s.end {
			return true, nil
		}
		s.Off++
	}
	return false, nil
}

// ScanAll calls good for each whole record and bad for each damage, and
// stops only at the end, at an error of the disk, or when a callback fails.
func (s *Scanner) ScanAll(good func(Scanned) error, bad func(*Damage)) error {
	for {
		rec, err := s.Next()
		var d *Damage
		isDamage := errors.As(err, &d)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case isDamage:
			bad(d)
			if s.Off > d.Off {
				continue // its header was good: the next record follows
			}
			if found, err := s.Resync(); err != nil || !found {
				return err
			}
		case err != nil:
			return err
		default:
			if err := good(rec); err != nil {
				return err
			}
		}
	}
}
