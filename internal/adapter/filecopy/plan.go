package filecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"runtime"
	"slices"
)

// step copies from to path, where to is now, or deletes to if from is nil.
type step struct {
	path     string
	from, to *node
}

// planner compares two sides.
type planner struct {
	Options
	source, dest side
	report       *Report
	synced       *syncedFiles
	// deletions has children before their parents, and copies has parents first. A copy
	// between files may turn out to be unnecessary once their digests are known.
	deletions, copies []step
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
	protected := p.protected
	in = scopes{in.source.with(from), in.dest.with(to)}
	for _, name := range slices.Sorted(maps.Keys(from.children)) {
		if err := p.entry(ctx, step{path.Join(dir, name), from.children[name], to.child(name)}, name, in); err != nil {
			return err
		}
	}
	if p.Delete && to != nil {
		p.deletions, _ = p.removeExtra(p.deletions, step{dir, from, to}, in, protected)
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
			if err := p.makeWay(s, in); err != nil {
				p.report.fail(s.path, err)
				return nil
			}
			s.to = nil
		}
		if p.copies = append(p.copies, s); s.from.isDir() {
			return p.compare(ctx, s.path, s.from, nil, in.enter(name))
		}
	}
	return nil
}

// ErrExists is among the failures of a Sync without Overwrite.
var ErrExists = errors.New("the destination differs, and overwriting was not requested")

// makeWay deletes an entry that cannot be replaced by a rename, entirely or not at all.
func (p *planner) makeWay(s step, in scopes) error {
	all, ok := p.remove(nil, s.path, s.to, in)
	switch {
	case !p.Overwrite:
		return ErrExists
	case !ok:
		return fmt.Errorf("a %s cannot replace the destination, which is or contains an ignored, sensitive, special or unreadable file; move that away", s.from.kind())
	case len(all) > 1 && !p.Delete:
		return fmt.Errorf("a %s cannot replace the destination, a directory with files, unless deletion is requested; move it away", s.from.kind())
	}
	p.deletions = append(p.deletions, all...)
	return nil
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

// needsDigests reports whether only their content can tell two files apart.
func (s step) needsDigests() bool {
	return s.from != nil && s.to != nil && s.from.mode.IsRegular() && s.to.mode.IsRegular() && s.from.size == s.to.size
}

// toHash returns the local files whose digests the plan needs, by path.
func (p *planner) toHash(push bool) map[string]*node {
	files := map[string]*node{}
	for _, s := range slices.Concat(p.copies, p.deletions) {
		if push && s.needsDigests() {
			files[s.path] = s.from
		} else if s.needsDigests() || p.mayBeSynced(s) {
			files[s.path] = s.to
		}
	}
	return files
}

// settle removes the copies that would change nothing, and those that may not be made.
func (p *planner) settle() {
	p.copies = slices.DeleteFunc(p.copies, func(s step) bool {
		if s.to == nil {
			return false
		}
		same := s.needsDigests() && s.from.sum == s.to.sum || s.from.target != "" && s.from.target == s.to.target
		switch err := cmp.Or(s.from.err, s.to.err); {
		case err != nil:
			p.report.fail(s.path, err)
		case same && (!p.Overwrite || s.from.target != "" || s.mode() == s.to.mode.Perm()):
			if p.report.Unchanged++; s.from.mode.IsRegular() {
				p.synced.now[s.path] = s.from.version()
			}
		case !p.Overwrite:
			p.report.fail(s.path, ErrExists)
		case !same && p.losesEdit(s):
			p.keepEdit(s)
		default:
			return false
		}
		return true
	})
}

// mode returns the permissions of the copy. A file that is replaced keeps its own, except for
// whether it is executable, which Windows does not record.
func (s step) mode() fs.FileMode {
	if s.to == nil || !s.to.mode.IsRegular() || !s.from.mode.IsRegular() {
		return s.from.mode.Perm()
	}
	switch old := s.to.mode.Perm(); {
	case runtime.GOOS == "windows" || (old^s.from.mode)&0o100 == 0:
		return old
	case old&0o100 != 0:
		return old &^ 0o111
	default:
		return old | old&0o044>>2 | 0o100
	}
}
