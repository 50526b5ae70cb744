package cas

import (
	"bytes"
	"context"
	"fmt"
	"io"

	"skerry.internal/cas/internal/chunking"
)

// PutFile stores what r gives, of any size, and returns its entry: type, size,
// digest and chunk list. It is durable after Sync or the next Commit.
func (s *Store) PutFile(ctx context.Context, r io.Reader) (Entry, error) {
	release, err := s.enter(ctx)
	if err != nil {
		return Entry{}, err
	}
	defer release()
	defer s.session()()
	x, err := s.putFile(&contextReader{ctx, r})
	if err != nil {
		return Entry{}, fmt.Errorf("put file: %w", err)
	}
	return x, nil
}

func (s *Store) putFile(r io.Reader) (Entry, error) {
	buf := largeBuffers.Get().(*[2 * ChunkedFrom]byte)
	defer largeBuffers.Put(buf)
	x := Entry{Type: TypeFile, Digest: DigestOf(nil)}
	n, err := chunking.Fill(r, buf[:ChunkedFrom])
	switch {
	case err != nil || n == 0:
		return x, err
	case n < ChunkedFrom:
		x.Size, x.Digest = int64(n), DigestOf(buf[:n])
		_, err := s.put(KindBlob, x.Digest, buf[:n])
		return x, err
	}
	pipe := chunking.NewPipe(s.cfg.Workers, chunking.NewWholeHash(), nil, func(j *chunking.Job) error {
		_, err := s.put(KindBlob, Digest{j.Digest}, j.Chunk())
		return err
	})
	// The first read copies the start of buf onto itself.
	list, err := pipe.CutInto(io.MultiReader(bytes.NewReader(buf[:n]), r), buf[:])
	if err != nil {
		return x, err
	}
	content := list.Marshal()
	x.Size, x.Digest, x.Chunks = list.Size, Digest{list.Whole}, DigestOf(content)
	_, err = s.put(KindChunkList, x.Chunks, content)
	return x, err
}

// PutDirectory stores a directory of objects that are in the store: one that is
// not is ErrNotFound. It is durable after Sync, Commit, Pin or Lease.
func (s *Store) PutDirectory(ctx context.Context, d *Directory) (Digest, error) {
	release, err := s.enter(ctx)
	if err != nil {
		return Digest{}, err
	}
	defer release()
	defer s.session()()
	content, err := d.marshal()
	if err != nil {
		return Digest{}, fmt.Errorf("put directory: %w", err)
	}
	for _, ref := range d.references() {
		if !s.hit(ref.Digest, roleOf(ref.Kind)) {
			return Digest{}, fmt.Errorf("put directory: object %s: %w", ref.Digest, ErrNotFound)
		}
		if ref.Kind == KindBlob {
			continue
		}
		ok, err := s.whole(ctx, ref.Kind, ref.Digest)
		if err == nil && !ok {
			err = fmt.Errorf("not all of object %s is there: %w", ref.Digest, ErrNotFound)
		}
		if err != nil {
			return Digest{}, fmt.Errorf("put directory: %w", err)
		}
	}
	digest := DigestOf(content)
	if _, err := s.put(KindDirectory, digest, content); err != nil {
		return Digest{}, fmt.Errorf("put directory: %w", err)
	}
	s.made(digest)
	return digest, nil
}

// contextReader ends with ctx.
type contextReader struct {
	ctx context.Context //nolint:containedctx // lives as long as the read
	r   io.Reader
}

// Read implements io.Reader.
func (r *contextReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.r.Read(p)
}
