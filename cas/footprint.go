package cas

import (
	"context"
	"encoding/binary"
	"errors"

	"skerry.internal/cas/internal/object"
)

// Footprint is what objects take in the packs, after compression.
type Footprint struct{ Bytes, Objects int64 }

// Footprints returns, for each tree, the objects that it needs and that no earlier
// tree of the list does. What is missing or damaged counts as nothing.
func (s *Store) Footprints(ctx context.Context, trees []Digest) ([]Footprint, error) {
	release, err := s.enter(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	all, seen := make([]Footprint, len(trees)), map[uint64]struct{}{}
	for i, tree := range trees {
		var pending []freshTouch
		add := func(d Digest, r role) {
			key := binary.LittleEndian.Uint64(d.sum[:]) ^ uint64(r) // a rare collision is harmless
			if _, counted := seen[key]; counted {
				return
			}
			seen[key] = struct{}{}
			if l, ok := s.index.Find(d.sum); ok {
				all[i].Bytes += object.RecordHeaderSize + int64(l.Stored)
				all[i].Objects++
				if r != roleBlob {
					pending = append(pending, freshTouch{d, r})
				}
			}
		}
		for add(tree, roleDir); len(pending) > 0; {
			x := pending[len(pending)-1]
			pending = pending[:len(pending)-1]
			if err := s.named(x, add); err != nil && !errors.Is(err, ErrNotFound) && !errors.Is(err, ErrCorrupt) {
				return nil, err
			}
			if err := ctx.Err(); err != nil {
				return nil, err
			}
		}
	}
	return all, nil
}
