package layertree

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/layer"
)

var (
	// ErrNotTar is a fault of the archive, not of its source or the store.
	ErrNotTar = errors.New("not a valid tar archive")
	// ErrTooManyEntries means that an archive is over the caller's limit.
	ErrTooManyEntries = errors.New("the archive has too many entries")
)

// Sink receives an archive in order: File gets the content of each entry with
// layer.PlainContent, which it need not read, and Write all other bytes.
type Sink interface {
	io.Writer
	File(file cas.Entry, content io.Reader) error
}

// Discard is a Sink that ignores everything.
type Discard struct{}

func (Discard) Write(p []byte) (int, error) { return len(p), nil }

// File implements Sink.
func (Discard) File(cas.Entry, io.Reader) error { return nil }

// Split stores an archive and passes it to sink. The caller keeps a session open until it has pinned the tree.
func Split(ctx context.Context, store *cas.Store, archive io.Reader, maxEntries int64, sink Sink) (cas.Digest, error) {
	headers, err := newHeaderWriter(ctx, store)
	if err != nil {
		return cas.Digest{}, err
	}
	s := &splitter{store: store, source: archive, sink: sink, headers: headers}
	stored, err := headers.finish(s.run(ctx, maxEntries))
	if err != nil {
		return cas.Digest{}, err
	}
	return s.groups.finish(ctx, store, stored)
}

type splitter struct {
	store   *cas.Store
	source  io.Reader
	sink    Sink
	headers *headerWriter
	groups  groups
	buf     []byte
	// inFile: the bytes that are being read are a file's content.
	inFile bool
	// failure is an error that archive/tar only passes on.
	failure error
}

// Read is the source of the tar reader, which reads no further than it needs.
func (s *splitter) Read(p []byte) (int, error) {
	if s.failure != nil {
		return 0, s.failure
	}
	n, err := s.source.Read(p)
	if n > 0 && !s.inFile {
		_, sinkErr := s.sink.Write(p[:n])
		s.failure = errors.Join(sinkErr, s.headers.bytes(p[:n]))
	}
	if err != nil && err != io.EOF { //nolint:errorlint // a wrapped EOF is a failure
		s.failure = err
	}
	if s.failure != nil {
		return 0, s.failure
	}
	return n, err
}

func (s *splitter) blame(err error) error {
	if s.failure != nil {
		return s.failure
	}
	return fmt.Errorf("%w: %w", ErrNotTar, err)
}

func (s *splitter) run(ctx context.Context, maxEntries int64) error {
	archive := tar.NewReader(s)
	for entries := int64(1); ; entries++ {
		h, err := archive.Next()
		switch {
		case errors.Is(err, io.EOF):
			_, err = io.Copy(io.Discard, s) // the padding is part of the digest
			return err
		case err != nil:
			return s.blame(err)
		case entries > maxEntries:
			return ErrTooManyEntries
		case layer.PlainContent(h):
			if err := s.file(ctx, archive, h.Size); err != nil {
				return err
			}
		}
	}
}

func (s *splitter) file(ctx context.Context, archive io.Reader, size int64) error {
	s.inFile = true
	file, content, err := s.put(ctx, archive, size)
	s.inFile = false
	if err != nil {
		return err
	}
	if err := errors.Join(s.headers.file(), s.groups.add(ctx, s.store, file)); err != nil {
		return err
	}
	return s.sink.File(file, content)
}

// put stores the current file, and returns a reader that has it again.
func (s *splitter) put(ctx context.Context, archive io.Reader, size int64) (cas.Entry, io.Reader, error) {
	if size < cas.ChunkedFrom {
		s.buf = slices.Grow(s.buf[:0], int(size))[:size]
		if _, err := io.ReadFull(archive, s.buf); err != nil {
			return cas.Entry{}, nil, s.blame(err)
		}
		sum, err := s.store.PutBytes(ctx, s.buf)
		return cas.Entry{Type: cas.TypeFile, Size: size, Digest: sum}, bytes.NewReader(s.buf), err
	}
	file, err := s.store.PutFile(ctx, archive)
	if errors.Is(err, io.ErrUnexpectedEOF) || err == nil && file.Size != size {
		err = s.blame(io.ErrUnexpectedEOF)
	}
	if err != nil {
		return file, nil, err
	}
	content, err := s.store.OpenFile(ctx, file)
	return file, content, err
}
