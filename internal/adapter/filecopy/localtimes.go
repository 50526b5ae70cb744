package filecopy

import (
	"slices"
	"time"

	"skerry.internal/internal/base/filetime"
)

// localTimes sets the times of a download.
type localTimes struct {
	local    *Local
	schedule filetime.Schedule
	touches  []step
}

// newLocalTimes starts the download's schedule.
func (p *planner) newLocalTimes(local *Local) localTimes {
	var files []filetime.File
	for _, s := range slices.Concat(p.touches, p.copies) {
		files = append(files, filetime.File{Time: s.order})
	}
	return localTimes{local: local, schedule: filetime.NewSchedule(files), touches: p.touches}
}

func (l localTimes) of(s step) time.Time {
	if s.keepsTime {
		return s.order
	}
	return l.schedule.At(s.order)
}

// touchFiles comes before the copies, because a download that continues an interrupted one no longer knows the reason for the touches.
func (l localTimes) touchFiles() { l.touch(false) }

// touchDirs comes after the copies, which change the times of their directories.
func (l localTimes) touchDirs() { l.touch(true) }

func (l localTimes) touch(dirs bool) {
	for _, s := range l.touches {
		isDir := s.to == nil || s.to.isDir()
		if isDir == dirs {
			_ = l.local.dir.Chtimes(s.path, time.Time{}, l.of(s)) // some file systems refuse it
		}
	}
}
