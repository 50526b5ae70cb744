package filecopy

import (
	"context"
	"maps"
	"slices"
	"time"

	"skerry.internal/internal/base/filetime"
	"skerry.internal/internal/format/makefile"
)

// planTimes orders the files in time. Written files get the current time, in the source's order.
// That is all, unless one of them may be an output. The destination's files that rsync -a would
// leave newer than that output then get a new time too, so that they stay newer.
func (p *planner) planTimes(ctx context.Context, local *Local, there *remote) {
	var written []*step
	for i := range p.copies {
		s := &p.copies[i]
		s.order = s.from.modified
		if s.from.mode.IsRegular() {
			written = append(written, s)
		}
	}
	if len(written) == 0 || p.dest.top == nil {
		return
	}
	targets := p.targets(ctx, local, there)
	outputs := slices.DeleteFunc(slices.Clone(written), func(s *step) bool { return !targets.Match(s.path) })
	if len(outputs) == 0 {
		return
	}
	oldestOutput := slices.MinFunc(outputs, func(a, b *step) int { return a.order.Compare(b.order) }).order

	var own []step
	for _, s := range p.remainingFiles(ctx, targets) {
		isOwn := !s.from.version().same(s.to.version())
		// The other side has built without this edit, whatever the clocks say.
		editedSource := isOwn && s.from != nil && !targets.Match(s.path)
		if !editedSource && !s.order.After(oldestOutput) {
			continue
		}
		p.touches = append(p.touches, s)
		if isOwn {
			own = append(own, s)
		}
	}
	if len(own) == 0 {
		return
	}
	own = oldestFirst(own)
	since := own[0].order
	if slices.ContainsFunc(own, func(s step) bool { return targets.Match(s.path) }) {
		since = time.Time{} // the destination has built without the copied sources
	}
	p.makeSourcesNewest(written, since, targets)
	p.warnOfOlder(outputs, own[len(own)-1].order, targets)
}

// remainingFiles returns the destination's files that are neither written nor deleted. Of the ignored ones,
// it has only the sources that a Makefile names. The order of each is the time that it would have after rsync -a.
func (p *planner) remainingFiles(ctx context.Context, targets *makefile.Targets) []step {
	files := map[string]step{}
	p.dest.walkNeeded(ctx, ".", p.dest.top, p.dest.above, targets, func(at string, n *node) {
		files[at] = step{path: at, to: n, order: n.modified}
	})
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

// makeSourcesNewest is for a destination with changes of its own, which the copied outputs cannot
// include. It applies to the sources from the time since on, which keep their order among themselves.
func (p *planner) makeSourcesNewest(written []*step, since time.Time, targets *makefile.Targets) {
	files := slices.Clone(written)
	for i := range p.touches {
		files = append(files, &p.touches[i])
	}
	byOrder := func(a, b *step) int { return a.order.Compare(b.order) }
	slices.SortFunc(files, byOrder)
	newest := files[len(files)-1].order
	for _, s := range files {
		if !s.order.Before(since) && !targets.Match(s.path) {
			newest = newest.Add(time.Nanosecond)
			s.order = newest
		}
	}
}

// warnOfOlder names the written files that stay older than a change of the destination, although they may be its sources.
func (p *planner) warnOfOlder(outputs []*step, change time.Time, targets *makefile.Targets) {
	var older []string
	for _, s := range outputs {
		if !s.order.After(change) && !targets.Names(s.path) {
			older = append(older, s.path)
		}
	}
	if len(older) > 0 {
		p.report.Warnings = append(p.report.Warnings, "make may miss the copied files, because the destination has newer changes; in the destination, touch those that are sources: "+firstNames(older))
	}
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
