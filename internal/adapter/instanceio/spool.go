package instanceio

import (
	"bytes"
	"context"
	"io"
	"os"
	"sync/atomic"
	"time"
)

// Limits of the uploads that a process keeps: in memory, for one, and for all.
const spoolMemory, maxSpool, maxSpooled = chunk, 256 << 20, 1 << 30

var spooled atomic.Int64

// Spool keeps an upload, so that it can be sent again after an outage.
type Spool struct {
	head []byte
	file *os.File
	size int64
	// rest is the part that was not kept, or nil.
	rest io.Reader
}

// NewSpool reads as much of content as it can keep. The caller closes the result.
func NewSpool(content io.Reader) (*Spool, error) {
	s := &Spool{}
	var part bytes.Buffer
	for {
		part.Reset()
		if _, err := part.ReadFrom(io.LimitReader(content, spoolMemory)); err != nil {
			s.Close()
			return nil, err
		}
		if !s.keep(part.Bytes()) {
			s.rest = io.MultiReader(&part, content)
			return s, nil
		}
		if part.Len() < spoolMemory {
			return s, nil
		}
	}
}

// keep returns false at a limit, and if the disk is full.
func (s *Spool) keep(data []byte) bool {
	if s.head == nil {
		s.head = bytes.Clone(data)
		return true
	}
	if s.size >= maxSpool || spooled.Load() >= maxSpooled {
		return false
	}
	if s.file == nil {
		file, err := os.CreateTemp("", "skerry-upload-*")
		if err != nil {
			return false
		}
		s.file = file
		os.Remove(file.Name()) // on Windows, Close does it
	}
	if _, err := s.file.Write(data); err != nil {
		return false
	}
	s.size += int64(len(data))
	spooled.Add(int64(len(data)))
	return true
}

// Send is Retry for an upload. It makes only one attempt for one that was not kept completely.
func (s *Spool) Send(ctx context.Context, send func(io.Reader) error) error {
	kept := func() io.Reader {
		return io.MultiReader(bytes.NewReader(s.head), io.NewSectionReader(s.file, 0, s.size))
	}
	if s.rest == nil {
		for failed := (failures{first: time.Now()}); ; { // send may have waited itself
			if err := send(kept()); !failed.retry(ctx, err) {
				return err
			}
		}
	}
	err := send(io.MultiReader(kept(), s.rest))
	if ctx.Err() == nil {
		PatienceOf(ctx).Note(err)
	}
	return err
}

// Close frees the space.
func (s *Spool) Close() {
	if s.file != nil {
		s.file.Close()
		os.Remove(s.file.Name())
		spooled.Add(-s.size)
	}
}
