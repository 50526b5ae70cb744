package workspace

import (
	"context"
	"errors"
	"iter"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/arrival"
	"skerry.internal/runnerd/journal"
)

// history reads the commits of one workspace.
type history struct {
	id, agent  string
	journal    *journal.Journal
	head       func() cas.Head
	store      *cas.Store
	dir        directory // has the path log
	floor      Floor
	maxChanged int
}

// History lists commits, newest first, from the head or from a page token.
func (h *history) History(ctx context.Context, pageToken string, limit int) (log []cas.Commit, next string, err error) {
	from, err := h.start(ctx, pageToken)
	if err != nil || from.IsZero() {
		return nil, "", err
	}
	for c, err := range h.commitsFrom(ctx, from) {
		switch {
		case pageToken != "" && errors.Is(err, cas.ErrNotFound): // collected since it was looked at
			return nil, "", nil
		case err != nil:
			return nil, "", err
		case h.hides(ctx, c):
		case len(log) == limit:
			return log, c.Digest.String(), nil
		default:
			log = append(log, c)
		}
	}
	return log, "", nil
}

// hides reports whether a commit only records an arrival, and the commit before it still stands for its tree.
func (h *history) hides(ctx context.Context, c cas.Commit) bool {
	if !arrival.Is(c) {
		return false
	}
	kept, _ := keepsParent(ctx, h.store, c.Digest, c.Parent) // after an error, the commit is shown
	return kept
}

// keepsParent reports whether a commit's parent is part of the retained history, or there never was one.
// The store may have an expired parent, for example in the copy that an earlier visit has left.
func keepsParent(ctx context.Context, store *cas.Store, commit, parent cas.Digest) (bool, error) {
	if parent.IsZero() {
		return true, nil
	}
	if cut, err := store.IsCut(ctx, commit); err != nil || cut {
		return false, err
	}
	return store.Has(ctx, parent)
}

// commits yields the retained history, newest first.
func (h *history) commits(ctx context.Context) iter.Seq2[cas.Commit, error] {
	return h.commitsFrom(ctx, h.head().Commit)
}

func (h *history) commitsFrom(ctx context.Context, head cas.Digest) iter.Seq2[cas.Commit, error] {
	return func(yield func(cas.Commit, error) bool) {
		for d := head; !d.IsZero(); {
			c, err := h.store.ReadCommit(ctx, d)
			if errors.Is(err, cas.ErrNotFound) && d != head {
				return // older commits have expired
			}
			cut := false
			if err == nil {
				cut, err = h.store.IsCut(ctx, d)
			}
			if !yield(c, err) || cut {
				return
			}
			d = c.Parent
		}
	}
}

// Ancestor returns a commit of the retained history.
func (h *history) Ancestor(ctx context.Context, commit cas.Digest) (cas.Commit, error) {
	for c, err := range h.commits(ctx) {
		if err != nil || c.Digest == commit {
			return c, err
		}
	}
	return cas.Commit{}, problem.Missing("commit", "no commit %s in this workspace's history", commit)
}

// Descends reports whether the head is the given snapshot or follows from it. A
// snapshot older than the retained history cannot be compared and counts as an ancestor.
func (h *history) Descends(ctx context.Context, from *skerryv1.Snapshot) (bool, error) {
	if from.GetSeq() == 0 {
		return true, nil
	}
	for c, err := range h.commits(ctx) {
		if err != nil {
			return false, err
		}
		if c.Seq <= from.GetSeq()+1 {
			return c.Digest.String() == from.GetCommit() || c.Parent.String() == from.GetCommit(), nil
		}
	}
	return h.head().Seq > from.GetSeq(), nil
}

// CommitOf finds the newest commit of this workspace that made the tree; the
// zero Commit for the zero tree.
func (h *history) CommitOf(ctx context.Context, tree cas.Digest) (cas.Commit, error) {
	if tree.IsZero() {
		return cas.Commit{}, nil
	}
	var oldest cas.Commit
	for c, err := range h.commits(ctx) {
		if err != nil {
			return c, err
		}
		if c.Tree == tree && !h.hides(ctx, c) {
			return c, nil
		}
		oldest = c
	}
	return cas.Commit{}, h.absent(ctx, tree.Hex(), oldest)
}

// digestPrefix gives the hexadecimal digits of the beginning of a digest, with or
// without its algorithm.
func digestPrefix(s string) (string, bool) {
	hex := strings.TrimPrefix(s, "sha256:")
	if len(hex) < minDigestPrefix || len(hex) >= 2*cas.DigestSize {
		return "", false
	}
	return hex, strings.Trim(hex, "0123456789abcdef") == ""
}

const minDigestPrefix = 8

// treeWith finds the one tree in this workspace's history whose digest begins so.
func (h *history) treeWith(ctx context.Context, hex string) (found cas.Digest, err error) {
	var oldest cas.Commit
	for c, err := range h.commits(ctx) {
		if err != nil {
			return cas.Digest{}, err
		}
		oldest = c
		if !strings.HasPrefix(c.Tree.Hex(), hex) {
			continue
		}
		if !found.IsZero() && found != c.Tree {
			return cas.Digest{}, problem.Invalid("snapshot", "give more digits", "%s is the beginning of several snapshots' digests", hex)
		}
		found = c.Tree
	}
	if found.IsZero() {
		return found, h.absent(ctx, hex, oldest)
	}
	return found, nil
}

// start returns the commit that a page token names, or the head's. A digest that is no
// commit of this workspace tells nothing about others.
func (h *history) start(ctx context.Context, pageToken string) (cas.Digest, error) {
	if pageToken == "" {
		return h.head().Commit, nil
	}
	at, err := cas.ParseDigest(pageToken)
	if err != nil {
		return at, problem.Invalid("pageToken", "pass nextPageToken unchanged", "is not valid")
	}
	if c, err := h.store.ReadCommit(ctx, at); err != nil || c.Head != h.id || h.hasExpired(ctx, c) {
		return at, problem.Missing("pageToken", "no such commit in this workspace, or it has expired: %s", retentionRule)
	}
	return at, nil
}

// hasExpired reports whether a commit is older than the retained history. A damaged history expires nothing.
func (h *history) hasExpired(ctx context.Context, commit cas.Commit) bool {
	for c, err := range h.commits(ctx) {
		if err != nil || c.Seq <= commit.Seq {
			return false
		}
	}
	return true
}

// tree finds the snapshot that Workspace.View names.
func (h *history) tree(ctx context.Context, snapshot string) (cas.Digest, error) {
	head := h.head()
	if snapshot == "" {
		return head.Tree, nil
	}
	if hex, ok := digestPrefix(snapshot); ok {
		return h.treeWith(ctx, hex)
	}
	tree, err := cas.ParseDigest(snapshot)
	if err != nil {
		return cas.Digest{}, problem.Invalid("snapshot", "use a digest that History shows, or at least its first 8 hexadecimal digits", "%q is not a digest", clip(snapshot))
	}
	if tree.IsZero() { // inside, it stands for "nothing committed yet"
		return cas.Digest{}, problem.Missing("snapshot", "no snapshot %s in this workspace's history", clip(snapshot))
	}
	if tree == head.Tree && head.Seq > 0 {
		return tree, nil
	}
	_, err = h.CommitOf(ctx, tree)
	return tree, err
}
