package cas

// ChangedDirs returns the directories of a tracked tree whose entries may have changed since the
// last call with that cache key, by their paths; the top one is "". Each has the inode numbers of
// the subdirectories that are tracked themselves, by name. Anything below another may be new.
// If known is false, anything may have changed. It does not affect snapshots.
func (s *Store) ChangedDirs(key string) (dirs map[string]map[string]uint64, known bool) {
	t := s.tracker.lock(key)
	defer t.mu.Unlock()
	if t.root == nil {
		return nil, false
	}
	pending, complete := t.events.Peek()
	if !complete {
		return nil, false
	}
	for _, owner := range pending {
		if d, ok := owner.(*trackedDir); ok {
			d.noteUnlisted()
		}
	}
	dirs = map[string]map[string]uint64{}
	t.root.listChanged("", dirs)
	return dirs, true
}

// noteUnlisted makes the next ChangedDirs return d.
func (d *trackedDir) noteUnlisted() {
	for d.unlisted = true; d != nil; d = d.parent {
		d.unlistedBelow = true
	}
}

func (d *trackedDir) listChanged(path string, dirs map[string]map[string]uint64) {
	tracked := map[string]uint64{}
	for name, kid := range d.kids {
		if kid.node == nil {
			continue
		}
		tracked[name] = kid.node.id.ino
		if kid.unlistedBelow {
			kid.listChanged(joinPath(path, name), dirs)
		}
	}
	if d.unlisted {
		dirs[path] = tracked
	}
	d.unlisted, d.unlistedBelow = false, false
}
