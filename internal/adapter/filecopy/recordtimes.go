package filecopy

import (
	"context"
	"slices"
)

// recordedTimes returns an entry's times after the last sync, in Unix nanoseconds. Zero is unknown.
func (p *planner) recordedTimes(at string) (source, dest int64) {
	v := p.record.shared(at)
	if p.upload {
		return v.LocalTime, v.RemoteTime
	}
	return v.RemoteTime, v.LocalTime
}

// sourceTouched reports whether the source has changed the time of an entry that is equal on both
// sides. Without a recorded time, any time that is later than the destination's counts.
func (p *planner) sourceTouched(s step) bool {
	recorded, _ := p.recordedTimes(s.path)
	switch {
	case !s.from.mode.IsRegular() && !s.from.isDir():
		return false
	case recorded == 0:
		return s.from.modified.After(s.to.modified)
	}
	return recorded != s.from.modified.UnixNano()
}

// destTouched reports whether the destination is known to have changed an entry's time since the last sync.
func (p *planner) destTouched(s step) bool {
	_, recorded := p.recordedTimes(s.path)
	return recorded != 0 && recorded != s.to.modified.UnixNano()
}

// recordTimes notes both sides' times after a copy, so that the next sync can tell a user's touch
// from this one's. timeAfter returns the destination's new time of an entry, or zero.
func (p *planner) recordTimes(timeAfter func(at string) int64) {
	retimed := map[string]bool{}
	for _, s := range slices.Concat(p.touches, p.copies) {
		retimed[s.path] = true
	}
	for dir := range p.rewrittenDirs() {
		retimed[dir] = true
	}
	note := func(s step, dest int64) {
		if p.report.failedAt(s.path) || !s.from.mode.IsRegular() && !s.from.isDir() {
			return
		}
		if p.upload {
			p.record.setTimes(s.path, s.from.modified.UnixNano(), dest)
		} else {
			p.record.setTimes(s.path, dest, s.from.modified.UnixNano())
		}
	}
	if p.dest.top == nil {
		note(step{path: ".", from: p.source.top}, timeAfter("."))
	}
	for _, s := range p.copies {
		note(s, timeAfter(s.path))
	}
	for _, s := range slices.Concat(p.unchanged, p.dirs) {
		_, dest := p.recordedTimes(s.path)
		switch {
		case p.destTouched(s): // the sync in the other direction must still see that
		case retimed[s.path]:
			dest = timeAfter(s.path)
		case !s.to.modified.After(s.from.modified):
			dest = s.to.modified.UnixNano()
		}
		note(s, dest)
	}
}

// timeOf returns the time of an entry below l in Unix nanoseconds, or zero.
func (l *Local) timeOf(at string) int64 {
	info, err := l.dir.Lstat(at)
	if err != nil {
		return 0
	}
	return info.ModTime().UnixNano()
}

// timesIn is like Local.timeOf for one snapshot. It lists the directory when it is first called.
func (r remote) timesIn(ctx context.Context, snapshot string, all bool) func(at string) int64 {
	r.snapshot = snapshot
	var far *side
	return func(at string) int64 {
		if far == nil {
			listed, _ := r.list(ctx, all, false) // the times that are missing stay unknown
			far = &listed
		}
		n, _ := far.find(ctx, at)
		if n == nil {
			return 0
		}
		return n.modified.UnixNano()
	}
}
