package filecopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"skerry.internal/internal/api/wspath"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Options say what a Sync may do.
type Options struct {
	// Overwrite replaces what both sides have changed, or have never had in common. Otherwise that is a failure.
	Overwrite bool
	// Revert also undoes the changes that only the destination has.
	Revert bool
	// Delete removes what the source lacks, unless it is ignored or sensitive.
	Delete bool
	// IncludeIgnored copies what .gitignore files exclude.
	IncludeIgnored bool
	SkipSymlinks   bool
	DryRun         bool
}

// Sync copies the contents of a directory in one direction. It never copies, replaces or deletes
// sensitive paths.
type Sync struct {
	Options
	API       Files
	Workspace *skerryv1.WorkspaceSelector
	// Concurrent is that of an UploadHeader.
	Concurrent *bool
	// CacheDir stores the digests of local files, and what has been synced. It may be empty.
	CacheDir string
	// Backups gets what a download replaces or deletes.
	Backups *Backups
	// Progress, if set, is called with the total size of the files, and returns where to count their content.
	Progress func(bytes uint64) io.Writer
}

// Push makes the workspace's directory dest like source. After an error, part of that may be done,
// and the report, if there is one, has only Overwritten.
func (s Sync) Push(ctx context.Context, source *Local, dest string) (*Report, error) {
	if err := wspath.CheckLiteral("path", dest); err != nil {
		return nil, err
	}
	return s.run(ctx, source, dest, true)
}

// Pull makes dest like the workspace's directory source. After an error, part of that may be done.
func (s Sync) Pull(ctx context.Context, source string, dest *Local) (*Report, error) {
	return s.run(ctx, dest, source, false)
}

func (s Sync) run(ctx context.Context, local *Local, dir string, push bool) (*Report, error) {
	dir, err := wspath.Clean("path", dir)
	if err != nil {
		return nil, err
	}
	there := &remote{api: s.API, workspace: s.Workspace, path: dir, beforeUpload: push && !s.DryRun}
	p, err := s.plan(ctx, local, there, push)
	if err != nil {
		return nil, err
	}
	switch {
	case s.DryRun && push:
		p.nameOverwritten(there, slices.Concat(p.deletions, p.copies))
	case s.DryRun:
	case push:
		err = s.push(ctx, p, local, there)
	default:
		err = s.pull(ctx, p, local, there)
	}
	report := p.finish(ctx, there)
	if err != nil {
		return &Report{Overwritten: report.Overwritten}, err
	}
	return report, nil
}

// finish saves the record and completes the report.
func (p *planner) finish(ctx context.Context, there *remote) *Report {
	if !p.DryRun {
		if err := p.record.save(ctx); err != nil {
			p.report.Warnings = append(p.report.Warnings, "this copy was not recorded, so a later download will not replace its files: "+err.Error())
		}
	}
	p.report.Running = there.running
	p.report.Workspace = there.id
	p.report.list(slices.Concat(p.deletions, p.copies))
	return p.report
}

// newPlanner takes the local side, and then the workspace's.
func (s Sync) newPlanner(ctx context.Context, local *Local, there *remote, near, far side, push bool) (_ *planner, err error) {
	p := &planner{Options: s.Options, source: far, dest: near, upload: push, report: &Report{Changes: []Change{}, failed: map[string]bool{}}}
	if push {
		p.source, p.dest = near, far
	}
	if p.source.top == nil {
		return nil, local.explain(fs.ErrNotExist)
	}
	if p.record, err = s.loadRecord(ctx, local, there, near, far); err != nil {
		return nil, err
	}
	if err := p.resolveIntents(ctx, local, there, near, far); err != nil {
		return nil, err
	}
	p.alignRecord()
	return p, nil
}

func (s Sync) plan(ctx context.Context, local *Local, there *remote, push bool) (*planner, error) {
	var near, far side
	digests := newDigestCache(s.CacheDir, local.Path)
	g, both := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		digests.load()
		near, err = scanLocal(both, local, push && s.IncludeIgnored)
		return err
	})
	g.Go(func() (err error) {
		far, err = there.list(both, !push && s.IncludeIgnored, !push)
		return err
	})
	if err := g.Wait(); err != nil {
		return nil, err
	}
	p, err := s.newPlanner(ctx, local, there, near, far, push)
	if err != nil {
		return nil, err
	}
	if err := p.compare(ctx, ".", p.source.top, p.dest.top, scopes{p.source.above, p.dest.above}); err != nil {
		return nil, err
	}
	if err := p.checkSource(push); err != nil {
		return nil, err
	}
	if err := digests.fill(ctx, local.dir, p.toHash(push)); err != nil {
		return nil, err
	}
	p.settle()
	p.planTimes(ctx, local, there)
	if err := p.checkRules(unknownRules(near.above.repository, near.top)); err != nil {
		return nil, err
	}
	if err := s.checkRunning(p, there.running); err != nil {
		return nil, err
	}
	p.report.Warnings = append(p.report.Warnings, near.partial.warnings()...)
	return p, p.guardRules(ctx, !push || s.Delete) // a later download could delete them
}

// checkRules refuses deletions, and warns of copies, if the local rules may be incomplete.
func (p *planner) checkRules(unknown error) error {
	if unknown == nil {
		return nil
	}
	if p.Delete && len(p.deletions) > 0 {
		return fmt.Errorf("%w; nothing was changed, because ignored files might be deleted; make git status work there, or leave out --delete", unknown)
	}
	p.report.Warnings = append(p.report.Warnings, unknown.Error()+"; files that it ignores may be copied")
	return nil
}

// checkSource refuses deletions that are probably a mistake. p still has the unchanged files.
func (p *planner) checkSource(push bool) error {
	switch {
	case len(p.deletions) == 0:
	case len(p.copies) == 0 && len(p.report.Failures) == 0:
		return errors.New("the source is empty or has only skipped files, so everything in the destination would be deleted; check the direction and the workspace, or remove the destination yourself")
	case !push && !p.Revert && p.sourceIsNew():
		return errors.New("nothing was changed, because the workspace's directory has none of the files that were synced, and may have been recreated; leave out --delete, or add --discard-local")
	}
	return nil
}

// sourceIsNew reports whether the source lacks all recorded files, of which there are several.
func (p *planner) sourceIsNew() bool {
	lost := 0
	for at, v := range p.record.entries() {
		if v.Kind == "dir" || !v.exists() {
			continue
		}
		if p.source.top.at(at) != nil {
			return false
		}
		lost++
	}
	return lost > 1
}

func (s Sync) checkRunning(p *planner, running []string) error {
	if s.Delete && len(p.deletions) > 0 && len(running) > 0 && !s.DryRun && (s.Concurrent == nil || !*s.Concurrent) {
		return fmt.Errorf("nothing was changed, because the files of running executions cannot be compared and might be deleted; wait for %s, leave out --delete, or add --concurrent", strings.Join(running, ", "))
	}
	return nil
}

func (s step) bytes() uint64 {
	if s.from == nil || !s.from.mode.IsRegular() {
		return 0
	}
	return uint64(s.from.size)
}

func (s Sync) progress(copies []step) io.Writer {
	if s.Progress == nil {
		return io.Discard
	}
	var total uint64
	for _, c := range copies {
		total += c.bytes()
	}
	return s.Progress(total)
}

// Limits of one call, below those of runners and of common proxies.
const (
	batchEntries = 100_000
	batchNames   = 512 << 10
)

// batch splits off the steps whose paths, each with extra bytes, fit in limit bytes.
func batch(steps []step, extra, limit int) (first, rest []step) {
	n := 0
	for ; n < min(len(steps), batchEntries) && limit > 0; n++ {
		limit -= len(steps[n].path) + extra
	}
	return steps[:n], steps[n:]
}
