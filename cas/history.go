package cas

import (
	"context"
	"errors"
	"fmt"

	"skerry.internal/cas/internal/metadb"
)

// ReadCommit returns a commit object.
func (s *Store) ReadCommit(ctx context.Context, d Digest) (Commit, error) {
	release, err := s.enter(ctx)
	if err != nil {
		return Commit{}, err
	}
	defer release()
	return s.readCommit(d)
}

func (s *Store) readCommit(d Digest) (Commit, error) {
	b, err := s.get(d)
	if err != nil {
		return Commit{}, err
	}
	c, err := parseCommit(b)
	if err != nil {
		return Commit{}, fmt.Errorf("commit %s: %w", d, err)
	}
	c.Digest = d
	return c, nil
}

// Log returns up to limit commits, beginning with from and going to its
// parents. A limit of 0 or less means the whole history. That ends where it was
// cut (see IsCut), or at the first parent that a garbage collection has removed
// meanwhile. Verify finds a parent that should not be missing.
func (s *Store) Log(ctx context.Context, from Digest, limit int) ([]Commit, error) {
	var log []Commit
	for d := from; !d.IsZero() && (limit <= 0 || len(log) < limit); {
		c, err := s.ReadCommit(ctx, d)
		if errors.Is(err, ErrNotFound) && len(log) > 0 {
			return log, nil
		}
		if err != nil {
			return log, fmt.Errorf("log from %s: %w", from, err)
		}
		log = append(log, c)
		if cut, err := s.IsCut(ctx, d); err != nil || cut {
			return log, err
		}
		d = c.Parent
	}
	return log, nil
}

// IsCut reports whether a garbage collection or an import has made a commit the oldest of its history.
// Its ancestors have then expired, even if the store still has them, for example for another head or a pin.
func (s *Store) IsCut(ctx context.Context, commit Digest) (cut bool, err error) {
	release, err := s.enter(ctx)
	if err != nil {
		return false, err
	}
	defer release()
	err = s.meta.View(func(tx *metadb.Tx) error {
		cut = tx.Get(metadb.BucketShallow, commit.Bytes()) != nil
		return nil
	})
	return cut, err
}

// shallowCommits returns the commits whose parents were collected.
func shallowCommits(m *metadb.DB) (cut map[Digest]bool, err error) {
	cut = make(map[Digest]bool)
	err = m.View(func(tx *metadb.Tx) error {
		return tx.Each(metadb.BucketShallow, func(k, _ []byte) error {
			d, err := DigestFromBytes(k)
			cut[d] = true
			return err
		})
	})
	return cut, err
}
