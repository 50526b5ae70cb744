package cas

import (
	"context"
	"time"
)

// Salvage returns a copy of a tree without the files and directories that are known to
// be damaged, and their paths. A damaged root is ".", and leaves an empty tree.
func (x *Session) Salvage(ctx context.Context, tree Digest) (Digest, []string, error) {
	var omitted []string
	kept, err := x.salvage(ctx, tree, "", &omitted)
	if unreadable(err) && len(omitted) == 0 {
		omitted = []string{"."}
		kept, err = x.store.PutDirectory(ctx, &Directory{Root: true, Mode: 0o700})
	}
	return kept, omitted, err
}

func (x *Session) salvage(ctx context.Context, tree Digest, at string, omitted *[]string) (Digest, error) {
	dir, err := x.store.ReadDir(ctx, tree)
	if err != nil {
		return Digest{}, err
	}
	kept := *dir
	kept.Entries = nil
	for i, entry := range dir.Entries {
		ok, path := true, joinPath(at, entry.Name)
		for _, r := range (&Directory{Entries: dir.Entries[i : i+1]}).references() {
			ok, err = x.Complete(ctx, r.Kind, r.Digest)
		}
		if err == nil && !ok && entry.Type == TypeDir {
			entry.Digest, err = x.salvage(ctx, entry.Digest, path, omitted)
			ok = err == nil
		}
		switch {
		case ok:
			kept.Entries = append(kept.Entries, entry)
		case err == nil || unreadable(err):
			*omitted, err = append(*omitted, path), nil
		default:
			return Digest{}, err
		}
	}
	return x.store.PutDirectory(ctx, &kept)
}

// ReplaceHistory durably gives a head one new commit of its tree, in place of all that
// it has. It is for a head that nothing commits to any more, and whose commits are damaged.
func (s *Store) ReplaceHistory(ctx context.Context, name string, stats TreeStats) error {
	release, err := s.enter(ctx)
	if err != nil {
		return err
	}
	defer release()
	defer s.session()()
	old, err := s.Head(ctx, name)
	if err != nil {
		return err
	}
	c := Commit{Head: name, Tree: old.Tree, Epoch: old.Epoch, Seq: old.Seq, Time: time.Now(), Source: old.Source, Stats: stats}
	content, err := c.marshal()
	if err != nil {
		return err
	}
	head := old
	head.Commit = DigestOf(content)
	_, err = s.publish(CommitRequest{Head: name, Expect: old.Commit, Epoch: old.Epoch, Tree: old.Tree}, head, content)
	return err
}
