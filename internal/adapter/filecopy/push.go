package filecopy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// archiveNames limits the paths of one archive, in bytes.
const archiveNames = 16 << 20

// push sends the last deletions with the first archive. Most runs need one call.
func (s Sync) push(ctx context.Context, p *planner, local *Local, to *remote) error {
	deletions, copies, progress := p.deletions, p.copies, s.progress(p.copies)
	if p.dest.top == nil {
		copies = append([]step{{path: ".", from: &node{mode: fs.ModeDir | 0o755}}}, copies...)
	}
	for len(deletions)+len(copies) > 0 {
		header := &skerryv1.UploadHeader{Workspace: s.Workspace, Concurrent: s.Concurrent, Archive: true}
		if s.Overwrite {
			header.IfExists = "overwrite"
		}
		var some []step
		some, deletions = batch(deletions, len(to.path)+4, batchNames)
		for _, d := range some {
			header.DeletePaths = append(header.DeletePaths, []byte(path.Join(to.path, d.path)))
		}
		packer := &Packer{root: local.dir, sent: versions{}}
		if len(deletions) == 0 {
			some, copies = batch(copies, len(to.path), archiveNames)
			for _, c := range some {
				packer.entries = append(packer.entries, entry{local: c.path, name: path.Join(to.path, c.path), mode: c.from.mode.Type() | c.mode(), target: c.from.target})
			}
		}
		res, err := packer.Upload(ctx, s.API, header, progress)
		if err != nil {
			return err
		}
		p.report.refused(packer.Skipped, res.Archive, to.path)
		if uint64(len(res.Archive.GetSkipped())) < res.Archive.GetSkippedCount() {
			continue // any file may be among those that the runner did not list
		}
		for name, v := range packer.sent {
			if !p.report.failedAt(name) {
				p.synced.now[name] = v
			}
		}
	}
	return nil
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
		r.fail(strings.TrimPrefix(x.Path, top+"/"), errors.New(strings.TrimPrefix(x.Reason, "path: ")))
		r.failed["."] = r.failed["."] || x.Path == top
	}
	if listed := uint64(len(s.GetSkipped())); s.GetSkippedCount() > listed {
		r.Failures = append(r.Failures, fmt.Errorf("%d more entries were refused", s.SkippedCount-listed))
	}
}
