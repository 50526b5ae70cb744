package cas

import (
	"context"
	"errors"
	"fmt"

	"skerry.internal/cas/internal/chunking"
	"skerry.internal/cas/internal/object"
	"skerry.internal/cas/internal/packindex"
)

// put stores content as kind unless it is there, and reports whether it was
// new. It is not durable before Sync or Commit.
func (s *Store) put(kind Kind, d Digest, content []byte) (bool, error) {
	return s.putRecord(kind, d, content, false)
}

// compressDirFrom is the size below which a directory is stored raw. It is mostly
// digests, and is read far more often than a file.
const compressDirFrom = 4 << 10

func (s *Store) putRecord(kind Kind, d Digest, content []byte, rides bool) (bool, error) {
	if s.hit(d, roleOf(kind)) {
		return false, nil
	}
	if len(content) > object.MaxObjectSize {
		return false, &LimitError{What: "bytes in one object", Limit: object.MaxObjectSize}
	}
	h := object.RecordHeader{Kind: object.Kind(kind), Digest: d.sum, Size: uint64(len(content)), Stored: uint64(len(content))}
	if kind == KindDirectory && len(content) < compressDirFrom {
		return s.writer.Append(h, content, rides)
	}
	return s.appendContent(h, content, rides)
}

// get returns the verified content of an object. A collection may move the
// object while it is read: then it is looked up again.
func (s *Store) get(d Digest) ([]byte, error) { return s.getInto(d, nil) }

// getInto is get with memory for the content.
func (s *Store) getInto(d Digest, scratch *object.Scratch) ([]byte, error) {
	var last packindex.Loc
	for {
		l, ok := s.index.Find(d.sum)
		if !ok {
			if d.IsZero() {
				return nil, fmt.Errorf("no object is named by a digest of zeros: %w", ErrNotFound)
			}
			return nil, fmt.Errorf("object %s: %w", d, ErrNotFound)
		}
		content, err := s.reader.Read(d.sum, l, scratch)
		if err == nil {
			return content, nil
		}
		if l == last {
			if errors.Is(err, ErrCorrupt) {
				s.noteDamage(d, l)
			}
			return nil, err
		}
		last = l
	}
}

// PutBytes stores a small object and returns its digest. It is durable after
// Sync or the next Commit.
func (s *Store) PutBytes(ctx context.Context, content []byte) (Digest, error) {
	release, err := s.enter(ctx)
	if err != nil {
		return Digest{}, err
	}
	defer release()
	d := DigestOf(content)
	if _, err := s.put(KindBlob, d, content); err != nil {
		return Digest{}, fmt.Errorf("put %s: %w", d, err)
	}
	return d, nil
}

// GetBytes returns a whole object, verified. Files over 2 MiB are not one
// object; use OpenFile.
func (s *Store) GetBytes(ctx context.Context, d Digest) ([]byte, error) {
	release, err := s.enter(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	return s.get(d)
}

// Has reports whether the object is in the store, without reading it.
func (s *Store) Has(ctx context.Context, d Digest) (bool, error) {
	release, err := s.enter(ctx)
	if err != nil {
		return false, err
	}
	defer release()
	return s.index.Has(d.sum), nil
}

func (s *Store) readChunkList(d Digest) (*chunking.List, error) {
	b, err := s.get(d)
	if err != nil {
		return nil, err
	}
	list, err := chunking.ParseList(b)
	if err != nil {
		return nil, fmt.Errorf("chunk list %s: %w", d, err)
	}
	return list, nil
}

func corruptAt(d object.Digest, l packindex.Loc, reason string) error {
	return &CorruptError{Digest: Digest{d}, Pack: l.Pack, Offset: l.Off, Reason: reason}
}
