// Package filetime chooses the modification times of files that are put into an existing tree, for
// programs such as make.
//
// A plainly copied file may be a source, so it gets the destination's current time, whatever the sender's
// clock says. It may also be an outdated output, so the files of one copy keep their order.
// A sync keeps the times themselves, with Set.
package filetime

import (
	"os"
	"slices"
	"time"
)

// step separates the times of one copy. Programs that hold a time in a float64 still see it.
const step = time.Microsecond

// File is a regular file or a directory of a copy.
type File struct {
	Path  string
	IsDir bool
	// Time is the one at the source.
	Time time.Time
	// Changed is set if the copy brings new content, or a touch.
	Changed bool
	// Replaced is the time of the destination's file before the copy of a directory. It is zero if there was none.
	Replaced time.Time
}

// Schedule maps the times at the source to those at the destination.
type Schedule struct {
	times []time.Time
	start time.Time
}

// NewSchedule starts at the current time. It returns when none of its times is in the future, so
// that later writes are newer still.
func NewSchedule(files []File) Schedule {
	times := make([]time.Time, len(files))
	for i, f := range files {
		times[i] = f.Time
	}
	slices.SortFunc(times, time.Time.Compare)
	s := Schedule{times: slices.CompactFunc(times, time.Time.Equal), start: time.Now()}
	time.Sleep(time.Duration(len(s.times)) * step)
	return s
}

// At returns the new time of a file that has the time t at the source.
func (s Schedule) At(t time.Time) time.Time {
	rank, _ := slices.BinarySearchFunc(s.times, t, time.Time.Compare)
	return s.start.Add(time.Duration(rank) * step)
}

// Touch gives files below dir their new times.
func (s Schedule) Touch(dir string, files []File) { setTimes(dir, files, s.At) }

// Set gives files below dir the times that they have at the source. Those in the future get the current time, in their order.
func Set(dir string, files []File) { setTimes(dir, files, Kept(files)) }

// Kept returns the times that Set would give to files.
func Kept(files []File) func(time.Time) time.Time {
	now := time.Now()
	future := NewSchedule(slices.DeleteFunc(slices.Clone(files), func(f File) bool { return !f.Time.After(now) }))
	return func(t time.Time) time.Time {
		if t.After(now) {
			return future.At(t)
		}
		return t
	}
}

// setTimes ignores errors, because the content is in place and some file systems refuse to set times.
func setTimes(dir string, files []File, newTime func(time.Time) time.Time) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return
	}
	defer func() { _ = root.Close() }()
	for _, f := range files {
		_ = root.Chtimes(f.Path, time.Time{}, newTime(f.Time))
	}
}

// Overtaken returns the unchanged files that are newer than a changed one at the source. They need new times too,
// or an outdated output would become newer than its source, and a current one older.
func Overtaken(files []File) []File {
	var oldest *File
	for i, f := range files {
		if f.Changed && (oldest == nil || f.Time.Before(oldest.Time)) {
			oldest = &files[i]
		}
	}
	return slices.DeleteFunc(slices.Clone(files), func(f File) bool {
		return f.Changed || oldest == nil || !f.Time.After(oldest.Time)
	})
}
