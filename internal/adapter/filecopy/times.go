package filecopy

import (
	"cmp"
	"math"
	"slices"
	"time"

	"skerry.internal/internal/base/filetime"
)

// neverShared is the rank of a file that the two sides have not had in common.
const neverShared = math.MaxInt64

// since returns v, first shared with this local modification time.
func (v version) since(t time.Time) version {
	if v.Kind == "file" {
		v.Since = t.UnixNano()
	}
	return v
}

// local returns the step's entry on the client's machine.
func (p *planner) local(s step) *node {
	if p.upload {
		return s.from
	}
	return s.to
}

// rank stands in for the dependencies, which Skerry does not know: a source exists before its
// outputs do, and so has a lower rank.
func (p *planner) rank(s step) int64 {
	shared := p.record.shared(s.path)
	switch {
	case shared.Since != 0:
		return shared.Since
	case shared.Kind == "file" && p.local(s) != nil: // an earlier release has recorded it
		return p.local(s).modified.UnixNano()
	}
	return neverShared
}

// planTimes orders the files in time. They normally keep the source's order. If a copied file may be
// the output of an older version of a file that is not copied, that file gets a new time too, and
// they are ordered by falling rank. Each output among them is then older than its sources.
func (p *planner) planTimes() {
	var files []*step
	var shared, fresh []rankedTime
	for i := range p.copies {
		s := &p.copies[i]
		s.order = s.from.modified
		if !s.from.mode.IsRegular() {
			continue
		}
		files = append(files, s)
		if rank := p.rank(*s); rank != neverShared {
			shared = append(shared, rankedTime{rank, s.order})
		} else { // it is ranked by its time, so that an old data set is nobody's output
			fresh = append(fresh, rankedTime{s.order.UnixNano(), s.order})
		}
	}
	p.touchKept(byRank(shared), len(fresh) > 0)
	p.touchUnchanged(byRank(slices.Concat(shared, fresh)))
	if len(p.touches) == 0 {
		return
	}
	for i := range p.touches {
		files = append(files, &p.touches[i])
	}
	slices.SortFunc(files, func(a, b *step) int {
		return cmp.Or(cmp.Compare(p.rank(*b), p.rank(*a)), a.from.modified.Compare(b.from.modified))
	})
	for i, s := range files {
		s.order = time.Unix(int64(i), 0)
	}
}

// touchKept finds the destination's own changes that may be sources of the copied files. One that
// is older than those of a higher rank is as likely their output, because a source can be added late.
func (p *planner) touchKept(copied rankedTimes, copiesNewFiles bool) {
	var doubtful []string
	resumed := byRank(p.resumed)
	for _, s := range p.kept {
		if !s.to.mode.IsRegular() || p.rank(s) == neverShared {
			continue
		}
		oldest, outranked := copied.oldestAbove(p.rank(s))
		oldestResumed, outrankedByResumed := resumed.oldestAbove(p.rank(s))
		switch {
		case outranked && !s.to.modified.After(oldest):
			doubtful = append(doubtful, s.path)
		case outranked || copiesNewFiles:
			p.touches = append(p.touches, s)
		case outrankedByResumed && !s.to.modified.After(oldestResumed): // the interrupted copy could not warn
			doubtful = append(doubtful, s.path)
		}
	}
	hasBuildFile := slices.ContainsFunc(buildFiles, func(name string) bool { return p.dest.top.child(name) != nil })
	if len(doubtful) > 0 && hasBuildFile {
		p.report.Warnings = append(p.report.Warnings, "make may miss the destination's own changes, because the copied files are newer; touch those that are sources: "+firstNames(doubtful))
	}
}

// buildFiles show that a project is built by comparing times.
var buildFiles = []string{"Makefile", "makefile", "GNUmakefile", "Snakefile", "CMakeLists.txt"}

// touchUnchanged finds the equal files that may be sources of a copied or touched file, and are newer than it.
func (p *planner) touchUnchanged(copied rankedTimes) {
	var kept []rankedTime
	for _, s := range p.touches {
		kept = append(kept, rankedTime{p.rank(s), s.to.modified})
	}
	touched := byRank(kept)
	for _, s := range p.unchanged {
		outdates := func(files rankedTimes, n *node) bool {
			oldest, outranked := files.oldestAbove(p.rank(s))
			return outranked && n.modified.After(oldest)
		}
		if s.to.mode.IsRegular() && (outdates(copied, s.from) || outdates(touched, s.to)) {
			p.touches = append(p.touches, s)
		}
	}
}

// rankedTimes has files by falling rank. Each has the oldest time of itself and those before it.
type rankedTimes []rankedTime

type rankedTime struct {
	rank   int64
	oldest time.Time
}

func byRank(files []rankedTime) rankedTimes {
	all := slices.SortedFunc(slices.Values(files), func(a, b rankedTime) int { return cmp.Compare(b.rank, a.rank) })
	for i := 1; i < len(all); i++ {
		if all[i-1].oldest.Before(all[i].oldest) {
			all[i].oldest = all[i-1].oldest
		}
	}
	return all
}

// oldestAbove returns the oldest time of the files that have a higher rank, if there are any.
func (r rankedTimes) oldestAbove(rank int64) (time.Time, bool) {
	above, _ := slices.BinarySearchFunc(r, rank, func(t rankedTime, rank int64) int { return cmp.Compare(rank, t.rank) })
	if above == 0 {
		return time.Time{}, false
	}
	return r[above-1].oldest, true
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
