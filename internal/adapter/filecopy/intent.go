package filecopy

import (
	"context"
	"path"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// intent is a change that a copy has recorded before it makes it. If the copy is killed, the next
// one finds out from the destination whether the change was made.
type intent struct {
	// Result is what both sides have in common after the change.
	Result version
	Upload bool
	// Replaced is the modification time of the destination's entry before the change, in Unix nanoseconds.
	Replaced int64
	// ReplacedContent is that entry's version.Content. Older records lack it.
	ReplacedContent string
}

// intend notes a step's result. It takes effect once the record is saved.
func (p *planner) intend(s step, result version) {
	v := p.record.shared(s.path)
	v.Pending = &intent{Result: result, Upload: p.upload}
	if s.to != nil {
		v.Pending.Replaced = s.to.modified.UnixNano()
		v.Pending.ReplacedContent = s.to.version().Content
	}
	p.record.changes[p.record.key(s.path)] = v
}

// resolveIntents records the changes that earlier copies have made but not recorded. The other intents of
// uploads stay until the sides agree, because a runner may still commit the upload of a killed client.
func (p *planner) resolveIntents(ctx context.Context, local *Local, there *remote, near, far side) error {
	for at, v := range p.record.entries() {
		if v.Pending == nil {
			continue
		}
		var made bool
		var err error
		if v.Pending.Upload {
			made, err = v.Pending.wasUploaded(ctx, there, far, at)
		} else {
			made, err = v.Pending.wasDownloaded(ctx, local, near, at)
		}
		if err != nil {
			return err
		}
		switch {
		case made:
			p.record.adopt(at, v.Pending.Result)
		case !v.Pending.Upload: // a later edit to the same content must not count as that download
			v.Pending = nil
			p.record.adopt(at, v)
		}
	}
	return nil
}

// wasDownloaded is false for a file that has been edited since, which then counts as a conflict.
func (i *intent) wasDownloaded(ctx context.Context, local *Local, near side, at string) (bool, error) {
	n, err := near.find(ctx, at)
	if err == nil && n.version().Kind == "file" && n.size == i.Result.Size {
		n.sum, _ = digestOf(ctx, local.root, path.Join(local.name, at)) // the comparison reports an unreadable file
	}
	return n.version().same(i.Result), err
}

// wasUploaded asks the history about a file that the workspace has changed since.
func (i *intent) wasUploaded(ctx context.Context, there *remote, far side, at string) (bool, error) {
	n, err := far.find(ctx, at)
	if err != nil || n.version().same(i.Result) {
		return err == nil, err
	}
	replaced := time.Unix(0, i.Replaced)
	untouched := n == nil && i.Replaced == 0 || n != nil && n.modified.Equal(replaced)
	if untouched || i.Result.Content == "" {
		return false, nil
	}
	return there.hasHad(ctx, at, i.Result, i.isReplaced)
}

// isReplaced reports whether a revision has left the entry that the change was to replace. The time alone cannot tell,
// because the history has no revision for a touch.
func (i *intent) isReplaced(file *skerryv1.FileInfo) bool {
	return hasContent(file, i.ReplacedContent) || file.GetMtime().AsTime().Equal(time.Unix(0, i.Replaced))
}
