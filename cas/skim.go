package cas

import (
	"context"
	"errors"
	"fmt"

	"skerry.internal/cas/internal/object"
)

// Skimmer reads contents to look through them, not to pass them on: checksums
// are checked, which tell damage, but not digests, which would take most of
// the time. It uses the same memory again for each: a content is valid until
// the function that it was given to returns. It is for one goroutine.
type Skimmer struct {
	store     *Store
	raw, room []byte
}

// Skimmer makes one. There is nothing to close.
func (s *Store) Skimmer() *Skimmer { return &Skimmer{store: s} }

// Objects calls fn once for each object, in the order in which they lie in the
// packs. It ends with the first error, of fn or of reading.
func (k *Skimmer) Objects(ctx context.Context, digests []Digest, fn func(Digest, []byte) error) error {
	return k.store.readStoredInto(ctx, &k.raw, digests, func(r StoredRecord) error {
		if r.Err != nil {
			return r.Err
		}
		content, err := k.open(r.Record)
		if err != nil {
			return fmt.Errorf("object %s: %w: %w", r.Digest, err, ErrCorrupt)
		}
		return fn(r.Digest, content)
	})
}

// File calls fn with the pieces of a file's content, from its start.
func (k *Skimmer) File(ctx context.Context, x Entry, fn func([]byte) error) error {
	file, err := k.store.OpenFile(ctx, x)
	if err != nil {
		return err
	}
	for _, c := range file.list.Chunks {
		err := k.Objects(ctx, []Digest{{c.Digest}}, func(_ Digest, content []byte) error {
			if int64(len(content)) != c.Size {
				return fmt.Errorf("chunk %s has %d bytes, its file says %d: %w", c.Digest, len(content), c.Size, ErrCorrupt)
			}
			return fn(content)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// open gives the content of a record whose checksums hold.
func (k *Skimmer) open(record []byte) ([]byte, error) {
	h, err := object.ParseRecordHeader(record)
	if err != nil {
		return nil, err
	}
	payload := record[object.RecordHeaderSize:]
	if h.Codec != object.CodecZstd {
		return object.Decompress(h.Codec, payload, h.Size, nil)
	}
	if h.Size > 2*ChunkedFrom { // no file's content is so large
		return nil, errors.New("impossible size")
	}
	if uint64(cap(k.room)) < h.Size {
		k.room = make([]byte, 0, max(h.Size, smallBuffer))
	}
	dec, err := object.ZstdDecoder()
	if err != nil {
		return nil, err
	}
	content, err := dec.DecodeAll(payload, k.room[:0])
	if err == nil && uint64(len(content)) != h.Size {
		err = fmt.Errorf("frame holds %d bytes, the record says %d", len(content), h.Size)
	}
	return content, err
}
