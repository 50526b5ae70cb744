package filecopy

import (
	"cmp"
	"errors"
	"io/fs"
	"path"
	"slices"
)

// ErrConflict is among the failures of a Sync without Overwrite.
var ErrConflict = errors.New("kept, because both sides have changed it, or have never had it in common")

// change says which sides differ from what they last had in common. Without a record, both do.
type change struct{ source, dest bool }

// outcome is what a copy does about an entry in which the two sides differ.
type outcome int

const (
	// copied makes the destination like the source, and removes only what the two have shared.
	copied outcome = iota
	// overwritten does that although the destination has something of its own.
	overwritten
	// kept leaves the destination's own change.
	kept
	// refused is kept, as a failure.
	refused
)

// decide is the rule of every copy.
func (o Options) decide(c change) outcome {
	switch {
	case !c.dest:
		return copied
	case o.Revert, c.source && o.Overwrite:
		return overwritten
	case c.source:
		return refused
	}
	return kept
}

// allows reports whether an entry may be replaced or deleted, and otherwise names it in the report.
func (p *planner) allows(at string, c change) bool {
	switch p.decide(c) {
	case kept:
		p.report.Edited = append(p.report.Edited, at)
		return false
	case refused:
		p.report.fail(at, ErrConflict)
		return false
	case overwritten:
		p.overwrites[at] = true
	case copied:
	}
	return true
}

func (p *planner) changed(at string, n *node) bool { return !n.version().same(p.record.shared(at)) }

// settle leaves the copies and deletions that the rule allows, and that would change something.
func (p *planner) settle() {
	p.overwrites = map[string]bool{}
	p.settleDeletions()
	// The contents of a directory are left out with it, or are copied with it whatever the record says.
	leftOut, whole := map[string]bool{}, map[string]bool{}
	var copies []step
	for i, s := range p.copies {
		dir, goes := path.Dir(s.path), true
		way, inTheWay := p.ways[s.path]
		switch {
		case leftOut[dir]:
			goes = false
		case s.from.err != nil || s.to != nil && s.to.err != nil:
			p.report.fail(s.path, cmp.Or(s.from.err, cmp.Or(s.to, s.from).err))
			goes = false
		case inTheWay:
			goes = p.settleType(p.copies[i:], way)
			whole[s.path] = goes
		case whole[dir]:
			whole[s.path] = true
		case s.to == nil:
			goes = p.Revert || p.sourceChanged(p.copies[i:]) || p.allows(s.path, change{dest: true})
		default:
			s, goes = p.settleContent(s)
		}
		if goes {
			copies = append(copies, s)
		} else if s.from.isDir() {
			leftOut[s.path] = true
		}
	}
	p.copies = copies
	slices.Sort(p.report.Edited)
}

// sourceChanged is about the first of some copies, and all below it.
func (p *planner) sourceChanged(copies []step) bool {
	for _, s := range copies {
		if !isBelow(s.path, copies[0].path) {
			break
		}
		if p.changed(s.path, s.from) {
			return true
		}
	}
	return false
}

// settleType decides about the first of some copies, which replaces an entry of another type as a whole.
func (p *planner) settleType(copies []step, w way) bool {
	at := copies[0].path
	c := change{source: p.sourceChanged(copies), dest: p.changed(at, w.to) || slices.ContainsFunc(w.deletions, func(s step) bool { return p.changed(s.path, s.to) })}
	if w.err != nil && p.decide(c) != kept {
		p.report.fail(at, w.err)
		return false
	}
	if !p.allows(at, c) {
		return false
	}
	p.deletions = append(p.deletions, w.deletions...)
	return true
}

// settleContent decides between two files or symlinks. The executable bit is a change of its own.
func (p *planner) settleContent(s step) (_ step, goes bool) {
	from, to, shared := s.from.version(), s.to.version(), p.record.shared(s.path)
	s.keepsMode = !p.Revert && shared.Kind == "file" && from.Executable == shared.Executable
	if !from.same(to) {
		return s, p.allows(s.path, change{source: !from.same(shared), dest: !to.same(shared)})
	}
	sameMode := from.Kind != "file" || s.mode() == s.to.mode.Perm()
	if !sameMode && (p.Overwrite || shared.Kind == "file") {
		return s, true
	}
	if s.keepsMode && hasExecutableBit && from.Executable != to.Executable {
		p.report.Edited = append(p.report.Edited, s.path)
	} else {
		p.report.Unchanged++
	}
	p.unchanged = append(p.unchanged, s)
	p.record.agree(s.path, from)
	return s, false
}

// settleDeletions decides about the entries that the source lacks. A directory follows its contents.
func (p *planner) settleDeletions() {
	stays, filled := map[string]bool{}, map[string]bool{}
	p.deletions = slices.DeleteFunc(p.deletions, func(s step) bool {
		switch {
		case s.to.err != nil:
			p.report.fail(s.path, s.to.err)
			stays[s.path] = true
		case !filled[s.path]:
			c := change{source: p.record.shared(s.path).exists() || !p.record.covers(s.path), dest: p.changed(s.path, s.to)}
			if p.upload && p.record.shared(s.path).exists() { // Overwrite may replace an edit, but not delete it
				c.source = false
			}
			stays[s.path] = !p.allows(s.path, c)
		}
		dir := path.Dir(s.path)
		filled[dir], stays[dir] = true, stays[dir] || stays[s.path]
		return stays[s.path]
	})
}

// mode returns the permissions of the copy. A file that is replaced keeps its own, except for
// whether it is executable.
func (s step) mode() fs.FileMode {
	if s.to == nil || !s.to.mode.IsRegular() || !s.from.mode.IsRegular() {
		return s.from.mode.Perm()
	}
	switch old := s.to.mode.Perm(); {
	case !hasExecutableBit || s.keepsMode || (old^s.from.mode)&0o100 == 0:
		return old
	case old&0o100 != 0:
		return old &^ 0o111
	default:
		return old | old&0o044>>2 | 0o100
	}
}

// alignRecord removes the entries that neither side has. A missing or empty destination is a new place.
func (p *planner) alignRecord() {
	to := p.dest.top
	fresh := to == nil || to.isDir() && len(to.children) == 0
	for at := range p.record.entries() {
		if fresh || p.source.top.lacks(at) && to.lacks(at) {
			p.record.adopt(at, version{})
		}
	}
}

// toHash returns the local files whose size is that of the other side's, or of what they have shared.
func (p *planner) toHash(push bool) map[string]*node {
	files := map[string]*node{}
	add := func(steps []step) {
		for _, s := range steps {
			local, other := s.to, s.from
			if push {
				local, other = other, local
			}
			mayEqual := func(v version) bool { return v.Kind == "file" && v.Size == local.size }
			if local != nil && local.mode.IsRegular() && (mayEqual(other.version()) || mayEqual(p.record.shared(s.path))) {
				files[s.path] = local
			}
		}
	}
	add(p.copies)
	add(p.deletions)
	for _, w := range p.ways {
		add(w.deletions)
	}
	return files
}
