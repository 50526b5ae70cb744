package cas

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
)

// maxPlanDepth limits the directories that a plan keeps open.
const maxPlanDepth = 64

// planner compares two trees and lists the renames that turn one into the other.
type planner struct {
	store *Store
	// thorough also reads equal subtrees, for special files and hard links.
	thorough bool
	// relink has the link groups of which every name is replaced. relinkAll means all groups.
	relink    map[uint64]bool
	relinkAll bool

	swaps   int
	staged  []Entry           // new entries, named by their slots
	origins map[string]string // slot to path, for large files
}

// plan returns the changes below the directory whose path has these names.
func (p *planner) plan(ctx context.Context, have, want Entry, names []string) (*dirPlan, error) {
	p.swaps, p.staged, p.origins = 0, nil, map[string]string{}
	return p.descend(ctx, have, want, "", names)
}

func (p *planner) descend(ctx context.Context, have, want Entry, at string, names []string) (*dirPlan, error) {
	if have.Type != TypeDir || want.Type != TypeDir || len(names) > maxPlanDepth {
		return nil, fmt.Errorf("%.200q: %w", at, errors.ErrUnsupported)
	}
	if len(names) == 0 {
		return p.dir(ctx, &have, &want, at, 0)
	}
	from, to, err := p.read(ctx, &have, &want)
	if err != nil {
		return nil, err
	}
	o, _ := from.find(names[0])
	n, _ := to.find(names[0])
	kid, err := p.descend(ctx, o, n, joinPath(at, names[0]), names[1:])
	return &dirPlan{Name: have.Name, Meta: [2]dirMeta{metaOf(&have), metaOf(&have)}, Dirs: []*dirPlan{kid}}, err
}

func (p *planner) read(ctx context.Context, have, want *Entry) (from, to *Directory, err error) {
	if from, err = p.store.ReadDir(ctx, have.Digest); err != nil || have.Digest == want.Digest {
		return from, from, err
	}
	to, err = p.store.ReadDir(ctx, want.Digest)
	return from, to, err
}

func (p *planner) dir(ctx context.Context, have, want *Entry, at string, depth int) (*dirPlan, error) {
	d := &dirPlan{Name: have.Name, Meta: [2]dirMeta{metaOf(have), metaOf(want)}}
	if have.Digest != want.Digest || p.thorough {
		if depth > maxPlanDepth {
			return nil, &LimitError{What: "levels of directories", Limit: maxPlanDepth}
		}
		from, to, err := p.read(ctx, have, want)
		if err == nil {
			err = p.entries(ctx, d, from, to, at, depth)
		}
		if err != nil {
			return nil, err
		}
	}
	if !d.empty() && (locked(have) || locked(want)) {
		return nil, fmt.Errorf("%.200q: %w", at, os.ErrPermission)
	}
	return d, nil
}

// locked reports a directory whose mode keeps this process from changing it.
func locked(x *Entry) bool { return x.Mode&0o700 != 0o700 && os.Geteuid() != 0 }

func (p *planner) entries(ctx context.Context, d *dirPlan, from, to *Directory, at string, depth int) error {
	for _, x := range from.Skipped {
		if x.Reason != SkipSpecial {
			return fmt.Errorf("%.200q: %s: %w", joinPath(at, x.Name), x.Reason, errors.ErrUnsupported)
		}
		p.swap(d, at, x.Name, true, nil)
	}
	for o, n := range pairs(from.Entries, to.Entries) {
		switch {
		case n == nil:
			p.swap(d, at, o.Name, true, nil)
		case o != nil && o.Type == TypeDir && n.Type == TypeDir:
			kid, err := p.dir(ctx, o, n, joinPath(at, n.Name), depth+1)
			if err != nil {
				return err
			}
			if !kid.empty() {
				d.Dirs = append(d.Dirs, kid)
			}
		case o == nil || !p.keeps(o, n):
			p.swap(d, at, n.Name, o != nil, n)
		}
	}
	return nil
}

// keeps reports whether the file or symlink o can stay as n.
func (p *planner) keeps(o, n *Entry) bool {
	return sameEntry(o, n) && o.MTime.Equal(n.MTime) && o.Sparse == n.Sparse && slices.Equal(o.Extents, n.Extents) &&
		o.LinkGroup == n.LinkGroup && (n.LinkGroup == 0 || !p.relinkAll && !p.relink[n.LinkGroup])
}

func (p *planner) swap(d *dirPlan, at, name string, exists bool, n *Entry) {
	p.swaps++
	slot := fmt.Sprintf("%010d", p.swaps)
	d.Swaps = append(d.Swaps, entrySwap{Name: name, Slot: slot, Exists: [2]bool{exists, n != nil}})
	if n == nil {
		return
	}
	x := *n
	x.Name = slot
	p.staged = append(p.staged, x)
	if !x.Chunks.IsZero() {
		p.origins[slot] = joinPath(at, name)
	}
}

// survey counts the staged entries with their contents, and notes their link groups.
func (p *planner) survey(ctx context.Context) (entries int64, err error) {
	p.relink = map[uint64]bool{}
	note := func(_ string, x Entry) error {
		if entries++; x.LinkGroup != 0 {
			p.relink[x.LinkGroup] = true
		}
		return nil
	}
	for _, x := range p.staged {
		if err = note("", x); x.Type == TypeDir {
			err = p.store.walk(ctx, x.Digest, "", note)
		}
		if err != nil {
			return 0, err
		}
	}
	return entries, nil
}
