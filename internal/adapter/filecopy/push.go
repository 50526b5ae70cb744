package filecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/api/uploadnote"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// archiveNames limits the paths of one archive, in bytes.
const archiveNames = 16 << 20

const timesNotKept = "the workspace's runner is too old to keep the files' times, so an outdated output can look current; run make -B there, and here after a sync back"

// push sends the last deletions with the first archive. Most runs need one call.
func (s Sync) push(ctx context.Context, p *planner, local *Local, to *remote) error {
	deletions, copies, touches, progress := p.deletions, oldestFirst(p.copies), p.touches, s.progress(p.copies)
	if p.dest.top == nil {
		copies = append([]step{{path: ".", from: &node{mode: fs.ModeDir | 0o755}, time: p.source.top.modified}}, copies...)
	}
	var snapshot string
	for len(deletions)+len(copies)+len(touches) > 0 {
		var u upload
		u.deletions, deletions = batch(deletions, len(to.path)+4, batchNames)
		if len(deletions) == 0 {
			u.copies, copies = batch(copies, len(to.path), archiveNames)
		}
		if len(deletions)+len(copies) == 0 { // the copies change the times of their directories
			u.touches, touches = batch(touches, len(to.path), archiveNames)
		}
		packer := u.packer(local, to, !s.Overwrite)
		packer.packed = func() {
			for _, c := range slices.Concat(u.deletions, u.copies) {
				p.intend(c, c.uploaded(packer.sent))
			}
			_ = p.record.save(ctx) // finish tries again, and warns
		}
		header := u.header(s, to)
		header.KeepTimes = true
		res, err := packer.Upload(ctx, s.API, header, progress)
		if err == nil {
			p.report.refused(packer.Skipped, res.Archive, to.path)
		}
		p.nameOverwritten(to, slices.Concat(u.deletions, u.copies)) // after an error, they may be
		if err != nil {
			return err
		}
		p.report.Warnings = append(p.report.Warnings, packer.LinkWarnings(to.path)...)
		if !res.GetKeptTimes() && p.hasBuildFiles && !slices.Contains(p.report.Warnings, timesNotKept) {
			p.report.Warnings = append(p.report.Warnings, timesNotKept)
		}
		p.nameLateChanges(ctx, to, res.Snapshot.GetParent(), u.copies)
		if uint64(len(res.Archive.GetSkipped())) == res.Archive.GetSkippedCount() { // otherwise, any entry may have been refused
			p.recordUpload(u, packer.sent)
		}
		snapshot = res.Snapshot.GetDigest()
	}
	p.recordRemoteRenewals(ctx, to, snapshot)
	return nil
}

// oldestFirst keeps the order of the files' times across several archives, and if a copy is interrupted. New directories come before them.
func oldestFirst(copies []step) []step {
	return slices.SortedStableFunc(slices.Values(copies), func(a, b step) int { return age(a).Compare(age(b)) })
}

func age(s step) time.Time {
	if s.from.isDir() {
		return time.Time{}
	}
	return s.time
}

// upload is the part of a push that one call makes.
type upload struct{ deletions, copies, touches []step }

func (u *upload) header(s Sync, to *remote) *skerryv1.UploadHeader {
	h := &skerryv1.UploadHeader{Workspace: s.Workspace, Concurrent: s.Concurrent, Archive: true}
	if s.Overwrite || slices.ContainsFunc(u.copies, func(c step) bool { return c.to != nil }) {
		h.IfExists = "overwrite"
	}
	for _, d := range u.deletions {
		h.DeletePaths = append(h.DeletePaths, []byte(path.Join(to.path, d.path)))
	}
	return h
}

// packer returns the archive. If it is guarded, the runner replaces only what the comparison has seen.
func (u *upload) packer(local *Local, to *remote, guarded bool) *Packer {
	p := &Packer{root: local.dir, sent: versions{}}
	addNote := func(c step, note uploadnote.Note) {
		if c.renews {
			note.Modified = time.Time{}
			note.Touch = c.time
		}
		if note != (uploadnote.Note{}) {
			note.Path = path.Join(to.path, c.path)
			p.notes = append(p.notes, note)
		}
	}
	for _, c := range u.copies {
		p.entries = append(p.entries, entry{local: c.path, name: path.Join(to.path, c.path), mode: c.from.mode.Type() | c.mode(), target: c.from.target, modified: c.time})
	}
	for _, c := range slices.Concat(u.deletions, u.copies) {
		var note uploadnote.Note
		if guarded && c.to != nil && !c.to.isDir() {
			note.Expect = cmp.Or(c.to.target, fmt.Sprintf("sha256:%x", c.to.sum))
		}
		addNote(c, note)
	}
	for _, c := range u.touches {
		note := uploadnote.Note{Modified: c.time}
		if c.to != nil && !c.to.isDir() { // the upload itself changes the times of directories
			note.Seen = c.to.modified
		}
		addNote(c, note)
	}
	return p
}

func (p *planner) recordUpload(u upload, sent versions) {
	for _, s := range slices.Concat(u.deletions, u.copies) {
		if !p.report.failedAt(s.path) {
			p.record.agree(s.path, s.uploaded(sent))
		}
	}
}

// uploaded returns what both sides have in common after a step. A file may have changed since the scan.
func (s step) uploaded(sent versions) version {
	v := s.from.version()
	if v.Kind == "file" {
		v.Size, v.Content = sent[s.path].Size, sent[s.path].Content
	}
	return v
}

// nameOverwritten reports the steps that remove the workspace's own changes.
func (p *planner) nameOverwritten(to *remote, steps []step) {
	for _, s := range steps {
		if s.to != nil && p.overwrites[s.path] && !p.report.failedAt(s.path) {
			p.report.Overwritten = append(p.report.Overwritten, to.restoration(to.snapshot, s.path))
		}
	}
}

// nameLateChanges reports what the workspace has changed between the comparison and the upload, which
// waits for running commands. snapshot is the one before the upload.
func (p *planner) nameLateChanges(ctx context.Context, to *remote, snapshot string, copies []step) {
	if snapshot == "" || snapshot == to.snapshot || len(copies) == 0 {
		return
	}
	before := *to
	before.snapshot = snapshot
	far, err := before.list(ctx, false, false)
	for i := 0; i < len(copies) && err == nil; i++ {
		var old *node
		c := copies[i]
		old, err = far.find(ctx, c.path)
		if old != nil && !old.isDir() && !old.version().same(c.to.version()) && !p.report.failedAt(c.path) {
			p.report.Overwritten = append(p.report.Overwritten, to.restoration(snapshot, c.path))
		}
	}
	if err != nil {
		p.report.Warnings = append(p.report.Warnings, fmt.Sprintf("the workspace changed during the upload, which may have replaced some of that; the snapshot %s has it, but could not be read: %v", snapshot, err))
	}
}

// failedAt reports whether an entry or a directory above it has failed.
func (r *Report) failedAt(p string) bool {
	for p != "." && !r.failed[p] {
		p = path.Dir(p)
	}
	return r.failed[p]
}

// refused records the files that could not be opened, and what the runner left out below top.
func (r *Report) refused(unopened []error, s *skerryv1.ArchiveSummary, top string) {
	for _, err := range unopened {
		at := &fs.PathError{Path: "."}
		errors.As(err, &at)
		r.fail(at.Path, err)
	}
	for _, x := range s.GetSkipped() {
		reason := errors.New(strings.TrimPrefix(x.Reason, "path: "))
		if x.Reason == uploadnote.Conflict {
			reason = ErrConflict
		}
		r.fail(strings.TrimPrefix(x.Path, top+"/"), reason)
		r.failed["."] = r.failed["."] || x.Path == top
	}
	if listed := uint64(len(s.GetSkipped())); s.GetSkippedCount() > listed {
		r.Failures = append(r.Failures, fmt.Errorf("%d more entries were refused", s.SkippedCount-listed))
	}
}
