package filecopy

import (
	"path"
	"slices"
	"time"

	"skerry.internal/internal/base/filetime"
)

// localTimes sets the times of a download.
type localTimes struct {
	local   *Local
	kept    func(time.Time) time.Time
	renewed filetime.Schedule
	// files has the touches of files, and dirs the steps of directories by their paths.
	files []step
	dirs  map[string]step
}

// newLocalTimes starts the download's schedule.
func (p *planner) newLocalTimes(local *Local) localTimes {
	l := localTimes{local: local, dirs: map[string]step{}}
	var kept, renewed []filetime.File
	for _, s := range slices.Concat(p.touches, p.copies) {
		if s.renews {
			renewed = append(renewed, filetime.File{Time: s.time})
		} else {
			kept = append(kept, filetime.File{Time: s.time})
		}
		if s.from.isDir() {
			l.dirs[s.path] = s
		}
	}
	l.kept = filetime.Kept(kept)
	l.renewed = filetime.NewSchedule(renewed)
	l.files = slices.DeleteFunc(slices.Clone(p.touches), func(s step) bool { return s.from.isDir() })
	return l
}

func (l localTimes) of(s step) time.Time {
	if s.renews {
		return l.renewed.At(s.time)
	}
	return l.kept(s.time)
}

func (l localTimes) touch(s step) {
	_ = l.local.dir.Chtimes(s.path, time.Time{}, l.of(s)) // some file systems refuse it
}

// touchFiles comes before the copies, because a download that continues an interrupted one no longer knows the reason for the touches.
func (l localTimes) touchFiles() {
	for _, s := range l.files {
		l.touch(s)
	}
}

// touchParent follows each write, so that an interrupted download leaves no directory with the current time.
func (l localTimes) touchParent(written string) {
	if s, ok := l.dirs[path.Dir(written)]; ok {
		l.touch(s)
	}
}

// touchDirs comes after the copies and deletions, which change the times of their directories.
func (l localTimes) touchDirs() {
	for _, s := range l.dirs {
		l.touch(s)
	}
}
