package filecopy

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"runtime"
	"slices"
	"time"
)

// step copies from to path, where to is now, or deletes to if from is nil.
type step struct {
	path     string
	from, to *node
	// keepsMode is set if the source has not changed the executable bit.
	keepsMode bool
	// time is the entry's time after the copy. If renews is set, it gets the current time instead.
	time   time.Time
	renews bool
}

const hasExecutableBit = runtime.GOOS != "windows"

// planner compares two sides.
type planner struct {
	Options
	source, dest side
	upload       bool
	report       *Report
	record       *record
	// deletions has children before their parents, and copies has parents first. They have
	// every candidate until settle has applied the rule.
	deletions, copies []step
	// unchanged has the files that are equal on both sides.
	unchanged []step
	// dirs has the directories that both sides have.
	dirs []step
	// touches has the destination's entries that get a new time although they are not written.
	touches []step
	// hasBuildFiles is set if planTimes has found a build file in or above the destination.
	hasBuildFiles bool
	// ways has what is in the way of a copy, by its path.
	ways map[string]way
	// overwrites has the paths at which a step removes the destination's own change.
	overwrites map[string]bool
	// protected counts the entries that the destination's rules have saved from deletion.
	protected int
}

// scopes are the same directory on both sides.
type scopes struct{ source, dest scope }

func (s scopes) enter(name string) scopes {
	return scopes{s.source.enter(name), s.dest.enter(name)}
}

func (s scopes) sensitive(name string, from, to *node) bool {
	return s.source.sensitive(name, from) || s.dest.sensitive(name, to)
}

// tracks asks the local side.
func (s scopes) tracks(ctx context.Context, name string, isDir bool) bool {
	return s.source.tracks(ctx, name, isDir) || s.dest.tracks(ctx, name, isDir)
}

// compare plans the contents of a directory. to is nil if the destination lacks it.
func (p *planner) compare(ctx context.Context, dir string, from, to *node, in scopes) error {
	if err := cmp.Or(p.source.open(ctx, dir, from), p.dest.open(ctx, dir, to)); err != nil {
		return err
	}
	if from.err != nil || to != nil && to.err != nil {
		p.report.fail(dir, cmp.Or(from.err, cmp.Or(to, from).err))
		return nil //nolint:nilerr // reported; the rest is still copied
	}
	if to != nil {
		p.record.agree(dir, from.version())
		p.dirs = append(p.dirs, step{path: dir, from: from, to: to})
	}
	protected := p.protected
	in = scopes{in.source.with(from), in.dest.with(to)}
	for _, name := range slices.Sorted(maps.Keys(from.children)) {
		if err := p.entry(ctx, step{path: path.Join(dir, name), from: from.children[name], to: to.child(name)}, name, in); err != nil {
			return err
		}
	}
	if p.Delete && to != nil {
		p.deletions, _ = p.removeExtra(p.deletions, step{path: dir, from: from, to: to}, in, protected)
	}
	return nil
}

const ignoreName = ".gitignore"

func (s side) open(ctx context.Context, p string, dir *node) error {
	if dir == nil || dir.children != nil || dir.err != nil {
		return nil //nolint:nilerr // compare reports it
	}
	return s.read(ctx, p, dir)
}

// find returns the entry at a clean path, or nil. It reads the directories that were left out.
func (s side) find(ctx context.Context, p string) (*node, error) {
	if p == "." {
		return s.top, nil
	}
	dir, err := s.find(ctx, path.Dir(p))
	if err != nil || !dir.isDir() || dir.private {
		return nil, err
	}
	if err := s.open(ctx, path.Dir(p), dir); err != nil {
		return nil, err
	}
	return dir.child(path.Base(p)), nil
}

func (p *planner) entry(ctx context.Context, s step, name string, in scopes) error {
	switch {
	case !p.IncludeIgnored && in.source.ignores(name, s.from.isDir()) && !in.tracks(ctx, name, s.from.isDir()):
		p.report.Ignored = append(p.report.Ignored, s.path)
	case in.sensitive(name, s.from, s.to):
		p.report.Sensitive = append(p.report.Sensitive, s.path)
	case s.from.isSpecial(), p.SkipSymlinks && s.from.mode.Type() == fs.ModeSymlink:
		p.report.Special = append(p.report.Special, s.path)
	case s.from.err != nil:
		p.report.fail(s.path, s.from.err)
	case s.from.isDir() && s.to.isDir():
		return p.compare(ctx, s.path, s.from, s.to, in.enter(name))
	default:
		if s.to != nil && (s.from.isDir() || s.to.isDir() || s.to.isSpecial()) {
			p.planWay(s, in)
			s.to = nil
		}
		p.copies = append(p.copies, s)
		if s.from.isDir() {
			return p.compare(ctx, s.path, s.from, nil, in.enter(name))
		}
	}
	return nil
}

// way deletes an entry that cannot be replaced by a rename, entirely or not at all.
type way struct {
	to        *node
	deletions []step
	// err is why that is impossible.
	err error
}

func (p *planner) planWay(s step, in scopes) {
	all, ok := p.remove(nil, s.path, s.to, in)
	w := way{to: s.to, deletions: all}
	switch {
	case !ok:
		w.err = fmt.Errorf("a %s cannot replace the destination, which is or contains an ignored, sensitive, special or unreadable file; move that away", s.from.kind())
	case len(all) > 1 && !p.Delete:
		w.err = fmt.Errorf("a %s cannot replace the destination, a directory with files, unless deletion is requested; move it away", s.from.kind())
	}
	if p.ways == nil {
		p.ways = map[string]way{}
	}
	p.ways[s.path] = w
}

// remove appends the deletion of n and its contents, and reports whether that leaves nothing.
// It keeps what the rules of either side ignore.
func (p *planner) remove(steps []step, at string, n *node, in scopes) (_ []step, all bool) {
	name := path.Base(at)
	switch {
	case in.sensitive(name, nil, n), n.isSpecial(), in.source.ignores(name, n.isDir()):
		return steps, false
	case in.dest.ignores(name, n.isDir()):
		p.protected++
		return steps, false
	case n.err != nil:
		p.report.fail(at, n.err)
		return steps, false
	case n.isDir():
		below := in.enter(name)
		below.dest = below.dest.with(n)
		if steps, all = p.removeExtra(steps, step{path: at, to: n}, below, p.protected); !all || n.children == nil {
			return steps, false
		}
	}
	return append(steps, step{path: at, to: n}), true
}

// removeExtra is remove for the entries of a directory that the source lacks. Its .gitignore stays if
// p.protected has grown from before, because the next run would otherwise delete what this one kept.
func (p *planner) removeExtra(steps []step, dir step, in scopes, before int) (_ []step, all bool) {
	all = true
	remove := func(name string) {
		if n := dir.to.children[name]; n != nil && dir.from.child(name) == nil {
			var gone bool
			steps, gone = p.remove(steps, path.Join(dir.path, name), n, in)
			all = all && gone
		}
	}
	for _, name := range slices.Sorted(maps.Keys(dir.to.children)) {
		if name != ignoreName {
			remove(name)
		}
	}
	if p.protected == before {
		remove(ignoreName)
	}
	return steps, all
}
