package cas

import (
	"fmt"
	"time"

	"skerry.internal/cas/internal/object"
)

const (
	commitVersion   = 1
	maxHeadName     = 512
	maxSource       = 4096
	commitHasParent = 1 << 0
)

// TreeStats counts what a tree holds.
type TreeStats struct {
	Files, Dirs, Symlinks int64
	Bytes                 int64 // sum of the files' sizes; names of one hard-linked file count each
	Skipped               int64
}

// Commit is a durable, immutable step in a head's history.
type Commit struct {
	Digest     Digest // of the commit object; not part of it
	Head       string
	Tree       Digest
	Parent     Digest // commit before it; zero in the first
	ParentTree Digest // that commit's tree
	Epoch, Seq uint64 // Seq counts the head's commits from 1
	Time       time.Time
	Source     string // what made it, such as "execution:ex_..."
	Stats      TreeStats
}

func (c *Commit) marshal() ([]byte, error) {
	e := &object.Encoder{B: make([]byte, 0, 256)}
	e.B = append(e.B, 'S', 'K', 'C', commitVersion)
	if c.Parent.IsZero() {
		e.U8(0)
	} else {
		e.U8(commitHasParent)
	}
	e.Str(c.Head)
	e.Digest(c.Tree.sum)
	if !c.Parent.IsZero() {
		e.Digest(c.Parent.sum)
		e.Digest(c.ParentTree.sum)
	}
	e.Uvarint(c.Epoch)
	e.Uvarint(c.Seq)
	e.Time(c.Time)
	e.Str(c.Source)
	for _, n := range []int64{c.Stats.Files, c.Stats.Dirs, c.Stats.Symlinks, c.Stats.Bytes, c.Stats.Skipped} {
		e.Uvarint(uint64(n))
	}
	return e.B, c.check()
}

func parseCommit(b []byte) (Commit, error) {
	d := &object.Decoder{B: b}
	d.Magic('C', commitVersion, "commit")
	flags := d.U8("commit flags")
	if flags&^commitHasParent != 0 {
		d.Fail("commit flags")
	}
	c := Commit{Head: d.Str(maxHeadName, "head"), Tree: Digest{d.Digest("tree")}}
	if flags&commitHasParent != 0 {
		c.Parent, c.ParentTree = Digest{d.Digest("parent")}, Digest{d.Digest("parent tree")}
		if c.Parent.IsZero() {
			d.Fail("parent")
		}
	}
	c.Epoch, c.Seq = d.Uvarint("epoch"), d.Uvarint("seq")
	c.Time = d.Time("time")
	c.Source = d.Str(maxSource, "source")
	for _, n := range []*int64{&c.Stats.Files, &c.Stats.Dirs, &c.Stats.Symlinks, &c.Stats.Bytes, &c.Stats.Skipped} {
		*n = int64(d.UpTo(1<<63-1, "stats"))
	}
	if err := d.End("commit"); err != nil {
		return Commit{}, err
	}
	return c, c.check()
}

func (c *Commit) check() error {
	switch {
	case c.Head == "" || len(c.Head) > maxHeadName:
		return fmt.Errorf("commit: head name of %d bytes, want 1 to %d: %w", len(c.Head), maxHeadName, ErrInvalid)
	case len(c.Source) > maxSource:
		return fmt.Errorf("commit: source of %d bytes, want at most %d: %w", len(c.Source), maxSource, ErrInvalid)
	case c.Tree.IsZero():
		return fmt.Errorf("commit: no tree: %w", ErrInvalid)
	case c.Parent.IsZero() != c.ParentTree.IsZero():
		return fmt.Errorf("commit: parent and parent tree belong together: %w", ErrInvalid)
	case min(c.Stats.Files, c.Stats.Dirs, c.Stats.Symlinks, c.Stats.Bytes, c.Stats.Skipped) < 0:
		return fmt.Errorf("commit: negative stats: %w", ErrInvalid)
	}
	return nil
}
