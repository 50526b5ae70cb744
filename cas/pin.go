package cas

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"skerry.internal/cas/internal/metadb"
	"skerry.internal/cas/internal/packfile"
)

// Pin keeps a tree until Unpin, durably. A pin of the same name is replaced.
func (s *Store) Pin(ctx context.Context, name string, tree Digest) error {
	return s.hold(ctx, metadb.BucketPins, name, tree, tree.Bytes())
}

// Unpin lets go of a pin. One that is not there is ErrNotFound.
func (s *Store) Unpin(ctx context.Context, name string) error {
	return s.letGo(ctx, metadb.BucketPins, name)
}

// Lease keeps a tree durably for so many collections, at least one, or until
// EndLease. A lease of the same name is replaced.
func (s *Store) Lease(ctx context.Context, name string, tree Digest, collections uint64) error {
	return s.hold(ctx, metadb.BucketLeases, name, tree, append(tree.Bytes(), metadb.LEBytes(max(1, collections))...))
}

// EndLease lets go of a lease. One that is not there is ErrNotFound.
func (s *Store) EndLease(ctx context.Context, name string) error {
	return s.letGo(ctx, metadb.BucketLeases, name)
}

func (s *Store) hold(ctx context.Context, bucket []byte, name string, tree Digest, value []byte) error {
	release, err := s.enter(ctx)
	if err != nil {
		return err
	}
	defer release()
	defer s.session()()
	var pos packfile.Position
	switch {
	case name == "" || len(name) > maxHeadName:
		err = fmt.Errorf("name of %d bytes, want 1 to %d: %w", len(name), maxHeadName, ErrInvalid)
	default:
		if err = s.touchTree(ctx, tree); err == nil {
			pos, err = s.writer.Sync()
		}
	}
	if err == nil {
		err = s.meta.Update(func(tx *metadb.Tx) error { return errors.Join(s.settle(tx, pos), tx.Put(bucket, []byte(name), value)) })
	}
	if err != nil {
		return fmt.Errorf("keep in %s as %q: %w", bucket, name, err)
	}
	return nil
}

func (s *Store) letGo(ctx context.Context, bucket []byte, name string) error {
	release, err := s.enter(ctx)
	if err != nil {
		return err
	}
	defer release()
	return s.meta.Update(func(tx *metadb.Tx) error {
		if tx.Get(bucket, []byte(name)) == nil {
			return fmt.Errorf("%q in %s: %w", name, bucket, ErrNotFound)
		}
		return tx.Del(bucket, []byte(name))
	})
}

// isRoot reports whether a head, a pin or a lease keeps the tree, and vouches for
// it being whole.
func (s *Store) isRoot(tree Digest) bool {
	if !s.Sound() {
		return false
	}
	heads, err := s.heads()
	if err == nil && slices.ContainsFunc(heads, func(h Head) bool { return h.Tree == tree }) {
		return true
	}
	pinned, err := readPinned(s.meta)
	return err == nil && slices.ContainsFunc(pinned, func(p Pinned) bool { return p.Tree == tree })
}

func readPinned(m *metadb.DB) (all []Pinned, err error) {
	err = m.View(func(tx *metadb.Tx) error {
		for _, bucket := range [][]byte{metadb.BucketPins, metadb.BucketLeases} {
			err := tx.Each(bucket, func(k, v []byte) error {
				n := min(len(v), DigestSize)
				d, err := DigestFromBytes(v[:n])
				all = append(all, Pinned{string(k), d, string(bucket) == string(metadb.BucketLeases), metadb.LEUint64(v[n:])})
				return err
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	return all, err
}

// String names the pin or lease as errors do.
func (p *Pinned) String() string {
	if p.Lease {
		return fmt.Sprintf("lease %q", p.Name)
	}
	return fmt.Sprintf("pin %q", p.Name)
}

// ageLeases counts a collection against each lease.
func ageLeases(tx *metadb.Tx) error {
	aged := make(map[string][]byte)
	err := tx.Each(metadb.BucketLeases, func(k, v []byte) error {
		if len(v) == DigestSize+8 {
			aged[string(k)] = append(append([]byte(nil), v[:DigestSize]...), metadb.LEBytes(metadb.LEUint64(v[DigestSize:])-1)...)
		}
		return nil
	})
	for k, v := range aged {
		if metadb.LEUint64(v[DigestSize:]) == 0 {
			err = errors.Join(err, tx.Del(metadb.BucketLeases, []byte(k)))
		} else {
			err = errors.Join(err, tx.Put(metadb.BucketLeases, []byte(k), v))
		}
	}
	return err
}
