package cas

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"skerry.internal/cas/internal/object"
	"skerry.internal/cas/internal/packfile"
	"skerry.internal/cas/internal/packindex"
)

const (
	storedRun = 1 << 20  // bytes of a pack that are read at once
	storedGap = 32 << 10 // bytes between two records that are read rather than skipped
)

// StoredRecord is an object as it lies in a pack.
type StoredRecord struct {
	Digest Digest
	Record []byte // header and stored bytes; valid during the call alone
	Err    error  // why there is no Record: ErrNotFound, ErrCorrupt or one of the disk
}

// StoredSize returns the length of an object's record, with its header.
func (s *Store) StoredSize(d Digest) (int64, bool) {
	l, ok := s.index.Find(d.sum)
	return object.RecordHeaderSize + int64(l.Stored), ok
}

// ReadStored calls fn once for each object, in the order in which they lie in
// the packs, reading neighbours together. Checksums are checked, digests are
// not. It ends with the first error of fn.
func (s *Store) ReadStored(ctx context.Context, digests []Digest, fn func(StoredRecord) error) error {
	var buf []byte
	return s.readStoredInto(ctx, &buf, digests, fn)
}

// readStoredInto leaves the memory that it read into for the next call.
func (s *Store) readStoredInto(ctx context.Context, room *[]byte, digests []Digest, fn func(StoredRecord) error) error {
	release, err := s.enter(ctx)
	if err != nil {
		return err
	}
	defer release()
	places := make([]packindex.Entry, 0, len(digests))
	for _, d := range digests {
		l, ok := s.index.Find(d.sum)
		if !ok {
			if err := fn(StoredRecord{Digest: d, Err: fmt.Errorf("object %s: %w", d, ErrNotFound)}); err != nil {
				return err
			}
			continue
		}
		places = append(places, packindex.Entry{Digest: d.sum, Loc: l})
	}
	slices.SortFunc(places, func(a, b packindex.Entry) int {
		return cmp.Or(cmp.Compare(a.Loc.Pack, b.Loc.Pack), cmp.Compare(a.Loc.Off, b.Loc.Off))
	})
	buf := *room
	defer func() { *room = buf }()
	for len(places) > 0 {
		n, span := storedNeighbours(places)
		if int64(cap(buf)) < span {
			buf = make([]byte, span)
		}
		if err := s.readNeighbours(ctx, places[:n], buf[:span], fn); err != nil {
			return err
		}
		if cap(buf) > 4*storedRun { // a very large object: let it go
			buf = nil
		}
		places = places[n:]
	}
	return nil
}

// storedNeighbours answers how many of the first places are worth reading
// together, and how many bytes that is.
func storedNeighbours(places []packindex.Entry) (n int, span int64) {
	first := &places[0].Loc
	end := first.End()
	for n = 1; n < len(places); n++ {
		l := &places[n].Loc
		if l.Pack != first.Pack || l.Off > end+storedGap || l.End()-first.Off > storedRun {
			break
		}
		end = l.End()
	}
	return n, end - first.Off
}

// readNeighbours reads into buf. What cannot be taken from it, since it is not
// written yet or was moved meanwhile, is read by itself.
func (s *Store) readNeighbours(ctx context.Context, places []packindex.Entry, buf []byte, fn func(StoredRecord) error) error {
	start := places[0].Loc.Off
	got := 0
	if f, err := s.reader.File(places[0].Loc.Pack); err == nil {
		got, _ = f.ReadAt(buf, start) // what is missing is read again, with its error
	}
	for _, p := range places {
		if err := ctx.Err(); err != nil {
			return err
		}
		rec := StoredRecord{Digest: Digest{p.Digest}}
		from, to := p.Loc.Off-start, p.Loc.End()-start
		if to <= int64(got) && goodRecord(buf[from:to], p) {
			rec.Record = buf[from:to]
		} else {
			rec.Record, rec.Err = s.readStored(Digest{p.Digest})
		}
		if err := fn(rec); err != nil {
			return err
		}
	}
	return nil
}

func goodRecord(raw []byte, p packindex.Entry) bool {
	h, err := object.ParseRecordHeader(raw)
	return err == nil && h.Digest == p.Digest && h.Stored == p.Loc.Stored && object.Checksum(raw[object.RecordHeaderSize:]) == h.PayloadCRC
}

// readStored reads one record. A collection may move the object meanwhile:
// then it is looked up again.
func (s *Store) readStored(d Digest) ([]byte, error) {
	var last packindex.Loc
	for {
		l, ok := s.index.Find(d.sum)
		if !ok {
			return nil, fmt.Errorf("object %s: %w", d, ErrNotFound)
		}
		raw, err := s.reader.ReadRaw(l, nil)
		if err == nil && goodRecord(raw, packindex.Entry{Digest: d.sum, Loc: l}) {
			return raw, nil
		}
		if l == last {
			if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, os.ErrNotExist) && !packfile.Unreadable(err) {
				return nil, fmt.Errorf("read %s: %w", d, err)
			}
			s.noteDamage(d, l)
			return nil, &CorruptError{Digest: d, Pack: l.Pack, Offset: l.Off, Reason: "record is cut off or its checksum is wrong"}
		}
		last = l
	}
}
