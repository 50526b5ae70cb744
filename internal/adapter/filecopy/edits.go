package filecopy

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
)

var (
	errUnsynced   = errors.New("kept, because it may have local edits; move it away or delete it, and sync again")
	errEditedLate = errors.New("kept, because it was changed during the sync; run it again")
)

// endangers reports whether a step of a download removes a file that may have been edited. Emptying one is an edit.
func (p *planner) endangers(s step) bool {
	return p.KeepEdits && s.to != nil && s.to.mode.IsRegular() && (s.to.size > 0 || len(p.synced.of(s.path)) > 0)
}

// mayBeSynced reports whether only its digest can tell that a local file is safe to remove.
func (p *planner) mayBeSynced(s step) bool {
	return p.endangers(s) && slices.ContainsFunc(p.synced.of(s.path), func(v version) bool { return v.Size == s.to.size })
}

func (p *planner) losesEdit(s step) bool {
	return p.endangers(s) && !slices.Contains(p.synced.of(s.path), s.to.version())
}

// keepEdit reports a local file that a copy does not replace. That is a failure if the workspace has changed it too.
func (p *planner) keepEdit(s step) {
	if s.from.mode.IsRegular() && slices.Contains(p.synced.of(s.path), s.from.version()) {
		p.report.Edited = append(p.report.Edited, s.path)
	} else {
		p.report.fail(s.path, errUnsynced)
	}
}

// spareEdits cancels the deletions that would lose an edit, those of their directories, and the
// copies that need one of these paths.
func (p *planner) spareEdits() {
	stays := map[string]bool{}
	p.deletions = slices.DeleteFunc(p.deletions, func(s step) bool {
		if p.losesEdit(s) {
			p.report.fail(s.path, errUnsynced)
			for at := s.path; at != "."; at = path.Dir(at) {
				stays[at] = true
			}
		}
		return stays[s.path]
	})
	p.copies = slices.DeleteFunc(p.copies, func(s step) bool {
		if stays[s.path] && !p.report.failed[s.path] {
			p.report.fail(s.path, errors.New("was not copied, because the directory of that name has files that were kept; move it away, and sync again"))
		}
		return stays[s.path]
	})
}

// warnOfReverts names the files that an upload replaces, although the workspace has changed them.
func (p *planner) warnOfReverts() {
	var changed []string
	for _, s := range p.copies {
		if s.to == nil || !s.to.mode.IsRegular() || s.from.version() == s.to.version() {
			continue
		}
		if synced := p.synced.of(s.path); len(synced) > 0 && !slices.Contains(synced, s.to.version()) {
			changed = append(changed, s.path)
		}
	}
	if len(changed) > 0 {
		p.report.Warnings = append(p.report.Warnings, "the upload replaces files that changed in the workspace after the last sync: "+firstNames(changed)+"; its history has them")
	}
}

// checkUnedited fails if the file that a step removes has changed since the scan.
func checkUnedited(root *os.Root, s step) error {
	if s.to == nil || !s.to.mode.IsRegular() {
		return nil
	}
	info, err := root.Lstat(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	// The change time is no help: removing another hard link sets it.
	if info.Size() != s.to.size || !info.ModTime().Equal(s.to.modified) || stampOf(info).inode != s.to.stamp.inode {
		return errEditedLate
	}
	return nil
}
