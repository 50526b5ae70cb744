package filecopy

import (
	"maps"
	"path"
	"slices"
	"time"

	"skerry.internal/internal/base/filetime"
	"skerry.internal/internal/format/makefile"
)

// planTimes orders the files in time. Written files get the current time, in the source's order.
// That is all, unless one of them may be an output. The destination's files that rsync -a would
// leave newer than that output then get a new time too, so that they stay newer.
func (p *planner) planTimes(local *Local) {
	var written []*step
	for i := range p.copies {
		s := &p.copies[i]
		s.order = s.from.modified
		if s.from.mode.IsRegular() {
			written = append(written, s)
		}
	}
	if len(written) == 0 {
		return
	}
	targets := p.targets(local)
	outputs := slices.DeleteFunc(slices.Clone(written), func(s *step) bool { return !targets.Match(s.path) })
	if len(outputs) == 0 {
		return
	}
	oldestOutput := slices.MinFunc(outputs, func(a, b *step) int { return a.order.Compare(b.order) }).order

	var newestOwn time.Time
	for _, s := range p.remainingFiles() {
		isOwn := !s.from.version().same(s.to.version())
		// The other side has built without this edit, whatever the clocks say.
		editedSource := isOwn && s.from != nil && !targets.Match(s.path)
		if !editedSource && !s.order.After(oldestOutput) {
			continue
		}
		p.touches = append(p.touches, s)
		if isOwn && s.order.After(newestOwn) {
			newestOwn = s.order
		}
	}
	if !newestOwn.IsZero() {
		p.makeSourcesNewest(written, targets)
		p.warnOfOlder(outputs, newestOwn, targets)
	}
}

// remainingFiles returns the destination's files that are neither written, deleted nor ignored.
// The order of each is the time that it would have after rsync -a.
func (p *planner) remainingFiles() []step {
	files := map[string]step{}
	p.dest.top.walkFiles(".", p.dest.above, func(at string, n *node) {
		files[at] = step{path: at, from: p.source.top.at(at), to: n, order: n.modified}
	})
	for _, s := range p.unchanged {
		if s.to.mode.IsRegular() {
			s.order = s.from.modified
			files[s.path] = s
		}
	}
	for _, s := range slices.Concat(p.copies, p.deletions) {
		delete(files, s.path)
	}
	return slices.Collect(maps.Values(files))
}

// makeSourcesNewest is for a destination with changes of its own, which neither side's outputs
// may be trusted to include. The sources keep their order among themselves.
func (p *planner) makeSourcesNewest(written []*step, targets *makefile.Targets) {
	files := slices.Clone(written)
	for i := range p.touches {
		files = append(files, &p.touches[i])
	}
	byOrder := func(a, b *step) int { return a.order.Compare(b.order) }
	slices.SortFunc(files, byOrder)
	newest := files[len(files)-1].order
	for _, s := range files {
		if !targets.Match(s.path) {
			newest = newest.Add(time.Nanosecond)
			s.order = newest
		}
	}
}

// warnOfOlder names the written files that stay older than a change of the destination, although they may be its sources.
func (p *planner) warnOfOlder(outputs []*step, change time.Time, targets *makefile.Targets) {
	var older []string
	for _, s := range outputs {
		if !s.order.After(change) {
			older = append(older, s.path)
		}
	}
	if targets.Vague() && len(older) > 0 {
		p.report.Warnings = append(p.report.Warnings, "make may miss the copied files, because the destination has newer changes; touch those that are sources: "+firstNames(older))
	}
}

// targets reads the build files that the destination has after the copy. Only those with the local content can be read.
func (p *planner) targets(local *Local) *makefile.Targets {
	isLocal := map[string]bool{}
	note := func(at string, hasLocalContent bool) {
		if slices.Contains(makefile.BuildFiles, path.Base(at)) {
			isLocal[at] = hasLocalContent
		}
	}
	p.dest.top.walkDirs(".", func(dir string) {
		for _, name := range makefile.BuildFiles {
			if p.dest.top.at(dir).child(name) != nil {
				note(path.Join(dir, name), !p.upload)
			}
		}
	})
	for _, s := range p.unchanged {
		note(s.path, true)
	}
	for _, s := range p.copies {
		note(s.path, p.upload)
	}
	targets := &makefile.Targets{}
	for _, at := range slices.Sorted(maps.Keys(isLocal)) {
		if isLocal[at] {
			targets.Read(local.dir, at)
		} else {
			targets.AddUnread(at)
		}
	}
	return targets
}

// touchLocal starts a download's schedule, and returns its At. The touches come before the copies,
// because a download that continues an interrupted one no longer knows the reason for them.
func (p *planner) touchLocal(local *Local) func(order time.Time) time.Time {
	var files []filetime.File
	for _, s := range slices.Concat(p.touches, p.copies) {
		files = append(files, filetime.File{Path: s.path, Time: s.order})
	}
	schedule := filetime.NewSchedule(files)
	schedule.Touch(local.Path, files[:len(p.touches)])
	return schedule.At
}
