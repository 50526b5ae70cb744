package workspace

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// mostCommits bounds the commits that one call of FileHistory looks at, and
// mostTime how long it looks for more: directories may be huge. The page token
// says where to go on.
const (
	mostCommits = 2000
	mostTime    = 5 * time.Second
)

// Words of FileRevision.change.
const (
	fileCreated  = "created"
	fileModified = "modified"
	fileDeleted  = "deleted"
	// FileKept is the oldest commit that is kept: what it changed is not known.
	FileKept = "kept"
)

// FileHistory lists the commits that changed a path, newest first, from the
// head or from a page token, and where to go on. The path is taken literally:
// symlinks on the way are not followed.
func (h *history) FileHistory(ctx context.Context, asked, pageToken string, limit int) (found []*skerryv1.FileRevision, next string, err error) {
	p, err := targetPath(h.dir.Tree(), asked)
	if err == nil {
		err = h.floor.CheckRead("path", p)
	}
	if err != nil {
		return nil, "", err
	}
	if p == "" {
		return nil, "", problem.Invalid("path", "name a file or directory; History lists the workspace's commits", "is the workspace itself")
	}
	at, err := h.start(ctx, pageToken)
	if err != nil {
		return nil, "", err
	}
	f := fileHistory{store: h.store, path: p, known: h.readPaths(), hash: hashPath(p)}
	began := time.Now()
	for looked := 0; !at.IsZero() && looked < mostCommits && len(found) < limit; looked++ {
		if looked > 0 && time.Since(began) > mostTime {
			break
		}
		if at, err = f.skip(ctx, at); err != nil {
			return nil, "", err
		}
		if at.IsZero() {
			break
		}
		rev, parent, err := f.step(ctx, at)
		if err != nil {
			return nil, "", err
		}
		if rev != nil {
			found = append(found, rev)
		}
		at = parent
	}
	if at.IsZero() {
		return found, "", nil
	}
	return found, at.String(), nil
}

// fileHistory remembers what the last look-up found: a commit's parent is the
// next commit.
type fileHistory struct {
	store *cas.Store
	path  string
	tree  cas.Digest
	at    *cas.Entry
	seen  bool
	// levels are the directories on the way that were looked into last: most
	// commits leave some of them as they were.
	levels []pathLevel
	// known are the commits of which it is known what they changed.
	known map[cas.Digest]pathRecord
	hash  uint32
}

// skip goes from a commit to the next older one that must be looked at: that may
// have changed the path, or is the oldest that is kept. It gives the zero digest
// when there is none. Of a directory the log does not know enough: another time
// of a file in it is no change, and yet makes it another directory.
func (h *fileHistory) skip(ctx context.Context, at cas.Digest) (cas.Digest, error) {
	if !h.seen || h.at != nil && h.at.Type == cas.TypeDir {
		return at, nil
	}
	for !at.IsZero() {
		r, ok := h.known[at]
		if !ok || r.may(h.hash) {
			break
		}
		if kept, err := keepsParent(ctx, h.store, at, r.parent); err != nil || !kept {
			return at, err
		}
		at = r.parent
	}
	return at, ctx.Err()
}

// pathLevel is a directory and its entry that is on the way; nil: it has none.
type pathLevel struct {
	dir   cas.Digest
	entry *cas.Entry
}

// lookup gives nil where the tree does not have the path.
func (h *fileHistory) lookup(ctx context.Context, tree cas.Digest) (*cas.Entry, error) {
	if h.seen && h.tree == tree {
		return h.at, nil
	}
	var at *cas.Entry
	if !tree.IsZero() {
		var err error
		if at, err = h.descend(ctx, tree); err != nil {
			return nil, err
		}
	}
	h.tree, h.at, h.seen = tree, at, true
	return at, nil
}

// descend goes down from a tree's root.
func (h *fileHistory) descend(ctx context.Context, dir cas.Digest) (*cas.Entry, error) {
	names := strings.Split(h.path, "/")
	if h.levels == nil {
		h.levels = make([]pathLevel, len(names))
	}
	for i, name := range names {
		level := &h.levels[i]
		if level.dir != dir {
			d, err := h.store.ReadDir(ctx, dir)
			if errors.Is(err, cas.ErrNotFound) { // collected: step finds out that the commit is, too
				return nil, nil //nolint:nilnil // no such path, as lookup says
			}
			if err != nil {
				return nil, err
			}
			*level = pathLevel{dir: dir}
			if x, ok := findEntry(d.Entries, name); ok {
				level.entry = &x
			}
		}
		if level.entry == nil || i == len(names)-1 {
			return level.entry, nil
		}
		if level.entry.Type != cas.TypeDir {
			break
		}
		dir = level.entry.Digest
	}
	return nil, nil //nolint:nilnil // no such path, as lookup says
}

// step looks at one commit. It gives the revision when the path changed, and
// the commit before; the zero digest when there is none or it is not kept.
func (h *fileHistory) step(ctx context.Context, at cas.Digest) (*skerryv1.FileRevision, cas.Digest, error) {
	c, err := h.store.ReadCommit(ctx, at)
	if errors.Is(err, cas.ErrNotFound) { // collected since the step before
		return nil, cas.Digest{}, nil
	}
	if err != nil {
		return nil, cas.Digest{}, err
	}
	now, err := h.lookup(ctx, c.Tree)
	if err != nil {
		return nil, cas.Digest{}, err
	}
	before, err := h.lookup(ctx, c.ParentTree)
	if err != nil {
		return nil, cas.Digest{}, err
	}
	change, parent := changeOf(before, now), c.Parent
	// What was looked up was there only if the commits still are.
	if kept, err := h.store.Has(ctx, at); err != nil || !kept {
		return nil, cas.Digest{}, err
	}
	if kept, err := keepsParent(ctx, h.store, at, c.Parent); err != nil {
		return nil, cas.Digest{}, err
	} else if !kept {
		change, parent, before = FileKept, cas.Digest{}, nil
	}
	if change == "" || (change == FileKept && now == nil) {
		return nil, parent, nil
	}
	rev := &skerryv1.FileRevision{Change: change, Revision: RevisionOf(c)}
	if now != nil {
		rev.File = FileInfo(h.path, *now)
	}
	if before != nil && before.Type == cas.TypeFile {
		rev.PreviousDigest = before.Digest.String()
	}
	return rev, parent, nil
}

func changeOf(before, now *cas.Entry) string {
	switch {
	case before == nil && now == nil:
		return ""
	case before == nil:
		return fileCreated
	case now == nil:
		return fileDeleted
	case before.Type != now.Type, before.Digest != now.Digest, before.Mode != now.Mode, before.Target != now.Target, before.Size != now.Size:
		return fileModified
	}
	return ""
}

// RevisionOf shows a commit.
func RevisionOf(c cas.Commit) *skerryv1.Revision {
	kind, source, overlapping := parseSource(c.Source)
	return &skerryv1.Revision{Time: timestamppb.New(c.Time), SourceKind: kind, Source: Display(source), Snapshot: headProto(c), Overlapping: overlapping}
}
