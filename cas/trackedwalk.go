package cas

import "slices"

// track attaches the tracker's state to d, and reuses the last snapshot's subtree
// if nothing in it has changed.
func (d *dirWork) track(t *trackedDir) {
	d.tracked = t
	if t != nil && !t.visit && t.node.id == d.id {
		d.reused, d.old, d.racy = true, t.node, t.node.racy
	}
}

// onlyLeadsToChanges reports whether all changes are in subdirectories.
func (d *dirWork) onlyLeadsToChanges() bool {
	t := d.tracked
	return t != nil && !t.changed && t.node == d.old && d.old.id == d.id
}

// recall fills d from the last snapshot, without system calls.
func (w *walker) recall(d *dirWork) {
	d.entries, d.attrs, d.racy, d.reused = d.old.list(), d.old.attrs, d.old.racy, false
	for i := range d.entries {
		if sub := d.entries[i].dir; sub != nil {
			w.addKid(d, i, &sub.id)
		}
	}
}

// provisional reports whether the entry's result can change without another event.
func (n *node) provisional() bool {
	return n.name == "" || n.inFlux || n.unstable() || n.skip != 0 && n.skip != SkipSpecial
}

// retryProvisional has the next snapshot list d again if an entry needs that.
func (d *dirWork) retryProvisional() {
	for i := range d.entries {
		if d.entries[i].provisional() {
			d.racy = true
			if d.tracked != nil {
				d.tracked.inodes.Mark()
			}
			return
		}
	}
}

// linked reports whether n is a stored file with several names.
func (n *node) linked() bool {
	return n.name != "" && n.skip == 0 && n.id.isRegular() && n.id.nlink > 1
}

// linkState is what the link groups depend on in one entry.
type linkState struct {
	name       string
	ino, group uint64
}

func linkStates(entries []node) (links []linkState) {
	for i := range entries {
		if n := &entries[i]; n.linked() {
			links = append(links, linkState{n.name, n.id.ino, n.group})
		}
	}
	return links
}

// sameLinks reports whether the hard links below d are exactly those below last,
// which may be nil. If that holds at the root, all link groups are still right.
func (d *dirWork) sameLinks(last *dirNode) bool {
	if d.reused {
		return true
	}
	var before []linkState
	var missing int64
	if last != nil && last.totals.links > 0 {
		before = linkStates(last.list())
		missing = last.totals.links - int64(len(before))
	}
	for _, kid := range d.kids {
		if kid.gone || kid.skip != 0 {
			continue
		}
		sub := last.subdir(kid.ref.name)
		if !kid.sameLinks(sub) {
			return false
		}
		if sub != nil {
			missing -= sub.totals.links
		}
	}
	return missing == 0 && slices.Equal(before, linkStates(d.entries))
}

// recallLinks fills in the reused directories that have hard links below them.
func (w *walker) recallLinks(d *dirWork) {
	if d.reused && d.old.totals.links > 0 {
		w.recall(d)
	}
	for _, kid := range d.kids {
		w.recallLinks(kid)
	}
}
