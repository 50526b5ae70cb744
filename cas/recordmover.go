package cas

import (
	"fmt"
	"os"
	"path/filepath"

	"skerry.internal/cas/internal/object"
	"skerry.internal/cas/internal/packfile"
	"skerry.internal/cas/internal/packindex"
)

// recordMover copies records from a sealed pack to the open one. It compresses them
// if the pack is in the backlog.
type recordMover struct {
	path     string
	from     *os.File // nil after close, until the next move
	to       *packfile.Writer
	compress bool
	in, out  object.Scratch
}

func (s *Store) newRecordMover(seq uint64) (*recordMover, error) {
	f, err := os.Open(filepath.Join(s.packDir(), packfile.Name(seq)))
	if err != nil {
		return nil, err
	}
	return &recordMover{path: f.Name(), from: f, to: s.writer, compress: s.backlog.of(seq) > 0}, nil
}

func (m *recordMover) close() {
	if m.from != nil {
		m.from.Close()
		m.from = nil
	}
}

// move verifies and copies a record, and returns the size of the copy.
func (m *recordMover) move(e packindex.Entry) (int64, error) {
	h, payload, err := m.read(e)
	if err != nil {
		return 0, err
	}
	if m.compress && h.IsRawContent() {
		h, payload = m.out.Compress(h, payload)
		h.PayloadCRC = object.Checksum(payload)
	}
	return object.RecordHeaderSize + int64(len(payload)), m.to.Move(h, payload)
}

func (m *recordMover) read(e packindex.Entry) (h object.RecordHeader, payload []byte, err error) {
	if e.Loc.Stored > object.MaxObjectSize {
		return h, nil, corruptAt(e.Digest, e.Loc, "index names an impossible size")
	}
	if m.from == nil {
		if m.from, err = os.Open(m.path); err != nil {
			return h, nil, err
		}
	}
	record := m.in.Stored(object.RecordHeaderSize + e.Loc.Stored)
	if _, err := m.from.ReadAt(record, e.Loc.Off); err != nil {
		return h, nil, corruptAt(e.Digest, e.Loc, err.Error())
	}
	payload = record[object.RecordHeaderSize:]
	h, err = object.ParseRecordHeader(record)
	if err == nil {
		_, err = h.OpenInto(payload, &m.in)
	}
	if err != nil || h.Digest != e.Digest {
		return h, nil, corruptAt(e.Digest, e.Loc, fmt.Sprint("cannot be moved: ", err))
	}
	return h, payload, nil
}
