package cas

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/cas/internal/metadb"
)

// A history tree holds commits as an ordinary tree, so that they can be pinned and
// transferred. GROUP/SEQ is a commit's tree and GROUP/SEQ.commit is the commit
// object. Grouping keeps the directories that one more commit changes small.
const (
	historyGroup = 64
	commitSuffix = ".commit"
)

func historyName(n uint64) string { return fmt.Sprintf("%016x", n) }

// ExportHistory returns a history tree of a commit and its retained ancestors.
// Like a snapshot, the tree survives two garbage collections unless it is pinned.
func (s *Store) ExportHistory(ctx context.Context, commit Digest) (Digest, error) {
	session, err := s.NewSession(ctx)
	if err != nil {
		return Digest{}, err
	}
	defer session.End()
	log, err := session.retained(ctx, commit)
	if err != nil {
		return Digest{}, fmt.Errorf("export history of %s: %w", commit, err)
	}
	var root, group Directory
	for i, c := range slices.Backward(log) {
		content, err := c.marshal()
		if err != nil {
			return Digest{}, err
		}
		name := historyName(c.Seq)
		group.Entries = append(group.Entries, Entry{Name: name, Type: TypeDir, Digest: c.Tree},
			Entry{Name: name + commitSuffix, Type: TypeFile, Digest: c.Digest, Size: int64(len(content))})
		if i > 0 && log[i-1].Seq/historyGroup == c.Seq/historyGroup {
			continue
		}
		d, err := s.PutDirectory(ctx, &group)
		if err != nil {
			return Digest{}, err
		}
		root.Entries = append(root.Entries, Entry{Name: historyName(c.Seq / historyGroup), Type: TypeDir, Digest: d})
		group = Directory{}
	}
	return s.PutDirectory(ctx, &root)
}

// retained returns a commit and its ancestors, newest first, as far as their trees
// are complete. It stops where garbage collection cut the history: otherwise each
// export would keep expired commits alive until the next.
func (x *Session) retained(ctx context.Context, commit Digest) ([]Commit, error) {
	log, err := x.store.Log(ctx, commit, 0)
	if err != nil && (len(log) == 0 || !errors.Is(err, ErrCorrupt)) { // a damaged ancestor ends the history
		return nil, err
	}
	n := 0
	for ; n < len(log); n++ {
		_, ok := x.Has(log[n].Digest, KindCommit)
		if ok && !x.store.touches.vouched(log[n].Tree, roleDir) {
			if ok, err = x.Complete(ctx, KindDirectory, log[n].Tree); err != nil {
				return nil, err
			}
		}
		if !ok {
			break
		}
	}
	if n == 0 {
		return nil, ErrNotFound
	}
	return log[:n], nil
}

// ReadHistory returns a commit and its ancestors in a history tree, newest first.
// It returns ErrNotFound if the tree does not contain the commit.
func (s *Store) ReadHistory(ctx context.Context, history, commit Digest) ([]Commit, error) {
	root, err := s.ReadDir(ctx, history)
	if err != nil {
		return nil, err
	}
	trees := map[Digest]Digest{} // by commit
	for _, g := range root.Entries {
		group, err := s.ReadDir(ctx, g.Digest)
		if err != nil {
			return nil, err
		}
		for _, x := range group.Entries {
			if tree, _ := group.find(strings.TrimSuffix(x.Name, commitSuffix)); x.Type == TypeFile && tree.Type == TypeDir {
				trees[x.Digest] = tree.Digest
			}
		}
	}
	var log []Commit
	for d := commit; !trees[d].IsZero(); d = log[len(log)-1].Parent {
		c, err := s.ReadCommit(ctx, d)
		if err != nil {
			return nil, err
		}
		if c.Tree != trees[d] {
			return nil, fmt.Errorf("history %s has the wrong tree for commit %s: %w", history, d, ErrInvalid)
		}
		log = append(log, c)
	}
	if len(log) == 0 {
		return nil, fmt.Errorf("commit %s in history %s: %w", commit, history, ErrNotFound)
	}
	return log, nil
}

// ImportHistory durably points a head at a commit of a history tree, whatever the
// head pointed at before. The commit's ancestors in the tree become its history.
// It waits for a running garbage collection.
func (s *Store) ImportHistory(ctx context.Context, name string, history, commit Digest) error {
	log, err := s.ReadHistory(ctx, history, commit)
	if err != nil {
		return err
	}
	release, err := s.enter(ctx)
	if err != nil {
		return err
	}
	defer release()
	s.maint.RLock()
	defer s.maint.RUnlock()
	if err := s.touchTree(ctx, history); err != nil {
		return err
	}
	pos, err := s.writer.Sync()
	if err != nil {
		return err
	}
	c, oldest := log[0], log[len(log)-1]
	head := Head{Commit: c.Digest, Tree: c.Tree, Epoch: c.Epoch, Seq: c.Seq, Source: c.Source}
	return s.meta.Update(func(tx *metadb.Tx) error {
		errs := []error{s.settle(tx, pos), tx.Put(metadb.BucketHeads, []byte(name), head.marshal())}
		for _, c := range log {
			errs = append(errs, tx.Del(metadb.BucketShallow, c.Digest.Bytes()))
		}
		return errors.Join(append(errs, tx.Put(metadb.BucketShallow, oldest.Digest.Bytes(), []byte{1}))...)
	})
}

// RenameHead moves a head to another name in one step. It returns ErrNotFound if
// there is no such head and ErrConflict if the new name is taken. Fences stay.
func (s *Store) RenameHead(ctx context.Context, from, to string) error {
	release, err := s.enter(ctx)
	if err != nil {
		return err
	}
	defer release()
	return s.meta.Update(func(tx *metadb.Tx) error {
		h, fence, found, err := readHead(tx, from)
		switch {
		case err != nil:
			return err
		case !found:
			return fmt.Errorf("rename head %q: %w", from, ErrNotFound)
		case tx.Get(metadb.BucketHeads, []byte(to)) != nil:
			return fmt.Errorf("rename head %q to %q: %w", from, to, ErrConflict)
		}
		return errors.Join(tx.Put(metadb.BucketHeads, []byte(to), h.marshal()), tx.Del(metadb.BucketHeads, []byte(from)),
			tx.Put(metadb.BucketFences, []byte(from), metadb.LEBytes(fence)))
	})
}
