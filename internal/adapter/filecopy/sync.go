package filecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"skerry.internal/internal/api/wspath"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Options say what a Sync may do.
type Options struct {
	// Overwrite replaces what differs. Otherwise that is a failure.
	Overwrite bool
	// KeepEdits makes a download keep the local files whose content no Sync has copied.
	KeepEdits bool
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
	// Progress, if set, is called with the total size of the files, and returns where to count their content.
	Progress func(bytes uint64) io.Writer
}

// Report is the result of a Sync. Its paths are relative to the copied directory.
type Report struct {
	Changes []Change `json:"changes"`
	// Bytes is the size of the files in Changes that were copied.
	Bytes uint64 `json:"bytes"`
	// Unchanged counts files and symlinks.
	Unchanged int `json:"unchanged"`
	// These entries of the source were left out on purpose. A directory is listed once.
	Ignored   []string `json:"ignored,omitempty"`
	Sensitive []string `json:"sensitive,omitempty"`
	Special   []string `json:"special,omitempty"`
	// Edited are the local files that a download has kept, because only they have changed.
	Edited []string `json:"edited,omitempty"`
	// Running are the executions whose changes were not compared.
	Running []string `json:"runningExecutions,omitempty"`
	// Warnings do not make the copy incomplete.
	Warnings []string `json:"warnings,omitempty"`
	// Failures make the copy incomplete.
	Failures []error `json:"-"`

	failed map[string]bool
}

// Change is what a Sync did to one entry, or would do.
type Change struct {
	// Action is "create", "update" or "delete".
	Action string `json:"action"`
	// Type is "file", "dir" or "symlink".
	Type string `json:"type"`
	Path string `json:"path"`
}

func (r *Report) fail(p string, err error) {
	if cause := new(fs.PathError); errors.As(err, &cause) {
		err = cause.Err
	}
	r.Failures, r.failed[p] = append(r.Failures, fmt.Errorf("%s: %w", p, err)), true
}

// Push makes the workspace's directory dest like source. After an error, part of that may be done.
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
	there := &remote{api: s.API, workspace: s.Workspace, path: dir}
	p, err := s.plan(ctx, local, there, push)
	if err == nil && !s.DryRun {
		if push {
			err = s.push(ctx, p, local, there)
		} else {
			err = s.pull(ctx, p, local, there)
		}
		if err := p.synced.save(); err != nil {
			p.report.Warnings = append(p.report.Warnings, "this sync was not recorded, so a later download will not replace its files: "+err.Error())
		}
	}
	if err != nil {
		return nil, err
	}
	p.report.Running = there.running
	p.report.list(slices.Concat(p.deletions, p.copies))
	return p.report, nil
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
	p := &planner{Options: s.Options, source: far, dest: near, report: &Report{Changes: []Change{}, failed: map[string]bool{}}}
	p.KeepEdits, p.synced = s.KeepEdits && !push, newSyncedFiles(s.CacheDir, local, there)
	if push {
		p.source, p.dest = near, far
	}
	if p.source.top == nil {
		return nil, local.explain(fs.ErrNotExist)
	}
	if err := p.compare(ctx, ".", p.source.top, p.dest.top, scopes{p.source.above, p.dest.above}); err != nil {
		return nil, err
	}
	if err := p.checkRules(unknownRules(near.above.repository, near.top)); err != nil {
		return nil, err
	}
	if err := s.checkDeletions(p, there.running); err != nil {
		return nil, err
	}
	if err := digests.fill(ctx, local.dir, p.toHash(push)); err != nil {
		return nil, err
	}
	p.settle()
	p.spareEdits()
	if push {
		p.warnOfReverts()
	}
	p.report.Warnings = append(p.report.Warnings, near.partial.warnings()...)
	return p, p.guardRules(ctx, !push || s.Delete) // unlike a workspace, local files have no history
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

// checkDeletions refuses deletions that are probably a mistake. p still has the unchanged files.
func (s Sync) checkDeletions(p *planner, running []string) error {
	switch {
	case !s.Delete || len(p.deletions) == 0:
	case len(p.copies) == 0 && len(p.report.Failures) == 0:
		return errors.New("the source is empty or has only skipped files, so everything in the destination would be deleted; check the direction and the workspace, or remove the destination yourself")
	case len(running) > 0 && !s.DryRun && (s.Concurrent == nil || !*s.Concurrent):
		return fmt.Errorf("nothing was changed, because the files of running executions cannot be compared and might be deleted; wait for %s, leave out --delete, or add --concurrent", strings.Join(running, ", "))
	}
	return nil
}

func (r *Report) list(steps []step) {
	for _, s := range steps {
		if r.failed[s.path] || s.from != nil && r.failed[path.Dir(s.path)] { // a runner lists a refused directory once
			r.failed[s.path] = true
			continue
		}
		c := Change{Action: "update", Type: cmp.Or(s.from, s.to).kind(), Path: s.path}
		if s.from == nil {
			c.Action = "delete"
		} else if s.to == nil {
			c.Action = "create"
		}
		r.Changes, r.Bytes = append(r.Changes, c), r.Bytes+s.bytes()
	}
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
