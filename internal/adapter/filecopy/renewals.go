package filecopy

import (
	"context"
	"path"
	"slices"
	"time"
)

// renewedFiles returns the files that get the current time.
func (p *planner) renewedFiles() []step {
	return slices.DeleteFunc(slices.Concat(p.copies, p.touches), func(s step) bool {
		return !s.renews || !s.from.mode.IsRegular() || p.report.failedAt(s.path)
	})
}

// recordLocalRenewals records the times that a download has given to the renewed files.
func (p *planner) recordLocalRenewals(local *Local) {
	for _, s := range p.renewedFiles() {
		if info, err := local.dir.Lstat(s.path); err == nil {
			p.record.noteRenewal(s.path, info.ModTime())
		}
	}
}

// recordRemoteRenewals records the times that the renewed files have in an upload's snapshot.
func (p *planner) recordRemoteRenewals(ctx context.Context, to *remote, snapshot string) {
	renewed := p.renewedFiles()
	if len(renewed) == 0 || snapshot == "" {
		return
	}
	after := *to
	after.snapshot = snapshot
	far, err := after.list(ctx, false, false)
	for i := 0; i < len(renewed) && err == nil; i++ { // after an error, the new times only count as touches
		var n *node
		if n, err = far.find(ctx, renewed[i].path); n != nil {
			p.record.noteRenewal(renewed[i].path, n.modified)
		}
	}
}

// undoRenewals keeps the time that a sync in the other direction has given to a file from counting as a touch.
// That time would outdate the destination's outputs, although they were built from the same content.
//
// It returns the source's times of those files, and the destination's time for each of these in Unix nanoseconds.
func (p *planner) undoRenewals() (renewals map[string]time.Time, earlier map[int64]time.Time) {
	renewals, earlier = map[string]time.Time{}, map[int64]time.Time{}
	for i := range p.unchanged {
		s := &p.unchanged[i]
		renewal := s.from.modified
		if p.record.shared(s.path).Renewed != renewal.UnixNano() || !s.isNewerAtSource() {
			continue
		}
		untouched := *s.from
		untouched.modified = s.to.modified
		s.from = &untouched
		renewals[s.path] = renewal
		earlier[renewal.UnixNano()] = s.to.modified
	}
	return renewals, earlier
}

// inProject returns some times of the synced directory's entries, by their paths in the project.
func (pr *project) inProject(times map[string]time.Time) changedEntries {
	entries := newChangedEntries()
	for at, modified := range times {
		entries.add(path.Join(pr.synced, at), modified)
	}
	return entries
}

// spreadRenewals adds the equal outputs that a renewal has outdated at the source, directly or not, as if they were renewed too.
func (t *timing) spreadRenewals(renewals changedEntries, earlier map[int64]time.Time) {
	if len(earlier) == 0 {
		return
	}
	atSource, atDest := map[string]time.Time{}, map[string]time.Time{}
	for _, s := range t.unchanged {
		if t.project.names(s.path) {
			file := path.Join(t.project.synced, s.path)
			atSource[file] = s.from.modified
			atDest[file] = s.to.modified
		}
	}
	rebuilt := time.Now() // each gets a time of its own, because the times are the keys of earlier
	for {
		outdated := t.project.targets.NewerPrerequisites(atSource, renewals)
		if len(outdated) == 0 {
			return
		}
		for file := range outdated {
			delete(atSource, file)
			rebuilt = rebuilt.Add(time.Nanosecond)
			renewals.add(file, rebuilt)
			earlier[rebuilt.UnixNano()] = atDest[file]
		}
	}
}
