package replay

import (
	"context"
	"io"
	"maps"
	"path"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/format/filediff"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/artifacts"
	"skerry.internal/runnerd/internal/files/artifactdir"
	"skerry.internal/runnerd/internal/files/filelist"
	"skerry.internal/runnerd/internal/files/recipe"
	"skerry.internal/runnerd/internal/files/treeedit"
)

const (
	// maxDescribed limits the files of one comparison that are described. Only the first maxRead are read.
	maxDescribed, maxRead = 20, 3
	// maxReadBytes is the largest file that is searched for its first difference.
	maxReadBytes = 256 << 20
)

// CompareRerun implements ReplayControlServiceHandler. In its changes, Old is the original and New the rerun.
func (s Service) CompareRerun(ctx context.Context, req *connect.Request[skerryv1.CompareRerunRequest]) (*connect.Response[skerryv1.CompareRerunResponse], error) {
	f, err := s.open(ctx, req.Msg.GetFork())
	if err != nil {
		return nil, err
	}
	defer f.release()
	out := &skerryv1.CompareRerunResponse{}
	var differing []treeedit.Change
	if req.Msg.GetStep() != nil {
		differing, err = f.compareStep(ctx, req.Msg.GetStep(), req.Msg.GetBefore())
	} else {
		differing, err = s.compareResult(ctx, f, req.Msg.GetPath(), out)
	}
	if err != nil {
		return nil, err
	}
	files := filelist.Set{}
	for _, c := range differing {
		files[c.Path] = true
	}
	out.Differing = files.List()
	if req.Msg.GetDescribe() {
		out.Differences, err = describeAll(ctx, s.Store, differing)
	}
	return connect.NewResponse(out), err
}

// compareStep compares the files that the step changed, in the original or in the rerun. For a
// concurrent step it compares only the latter, because the former may be another step's.
func (f fork) compareStep(ctx context.Context, step *skerryv1.ChainStep, snapshotBefore string) (differing []treeedit.Change, _ error) {
	recorded, after, err := f.recorded(ctx, step)
	if err != nil {
		return nil, err
	}
	before, err := f.snapshot(ctx, snapshotBefore)
	if err != nil {
		return nil, err
	}
	changes, err := treeedit.Changes(ctx, f.store, before, f.files)
	if err != nil {
		return nil, err
	}
	if !step.GetConcurrent() {
		changes = append(changes, recorded...)
	}
	paths := map[string]bool{}
	for _, c := range changes {
		if !c.KeepsContent() && filelist.IsResult(c.Path) {
			paths[c.Path] = true
		}
	}
	original, rerun := newFinder(f.store, after), newFinder(f.store, f.files)
	for _, p := range slices.Sorted(maps.Keys(paths)) {
		c := treeedit.Change{Path: p}
		if c.Old, err = original.find(ctx, p); err != nil {
			return nil, err
		}
		if c.New, err = rerun.find(ctx, p); err != nil {
			return nil, err
		}
		c.Old = recipe.StandsFor(c.Old)
		if !c.KeepsContent() && !onlyDirectory(c) {
			differing = append(differing, c)
		}
	}
	return differing, nil
}

// onlyDirectory reports whether a change adds or removes a directory. Its files have changes of their own.
func onlyDirectory(c treeedit.Change) bool {
	return c.Old == nil && c.New.Type == cas.TypeDir || c.New == nil && c.Old.Type == cas.TypeDir
}

// compareResult compares a path of the fork with the version, and sets out's same or digest.
func (s Service) compareResult(ctx context.Context, f fork, printed string, out *skerryv1.CompareRerunResponse) (differing []treeedit.Change, _ error) {
	version, err := artifacts.New(s.Store, s.Workspaces).Entry(ctx, f.original)
	if err != nil {
		return nil, err
	}
	result, at, err := s.Workspaces.TreeView(f.files).Lookup(ctx, "./"+printed, false)
	missing := problem.Of(err).GetField() == "path" || err == nil && result.Type != version.Type
	if missing {
		return nil, nil
	}
	if err == nil {
		result, _, err = artifactdir.Normalize(ctx, s.Store, at, result)
	}
	if err != nil {
		return nil, err
	}
	out.Same = result.Digest == version.Digest
	if out.GetSame() {
		return nil, nil
	}
	if result.Type == cas.TypeFile {
		out.Digest = result.Digest.String()
		return []treeedit.Change{{Path: at, Old: &version, New: &result}}, nil
	}
	if differing, err = treeedit.Changes(ctx, s.Store, version.Digest, result.Digest); err != nil {
		return nil, err
	}
	for i := range differing {
		differing[i].Path = path.Join(at, differing[i].Path)
	}
	out.Digest, _, err = artifactdir.Sum(ctx, s.Store, result)
	return differing, err
}

// describing admits one comparison at a time, because a decoded notebook takes much memory.
var describing = decodelimit.NewGate()

func describeAll(ctx context.Context, store *cas.Store, differing []treeedit.Change) (out []*skerryv1.Difference, _ error) {
	leave, err := describing.Enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	read := 0
	for _, c := range differing[:min(len(differing), maxDescribed)] {
		d := filediff.Difference{Summary: "differs"}
		switch {
		case c.Old == nil:
			d.Summary = "only the rerun has it"
		case c.New == nil:
			d.Summary = "only the original has it"
		case c.Old.Type != c.New.Type:
			d.Summary = "is a " + c.New.Type.String() + ", and the original a " + c.Old.Type.String()
		case c.KeepsContent():
			d.Summary = "differs only in its executable bit"
		case c.Old.Size < 0: // only its digest is kept
		case treeedit.IsFile(c.New) && read < maxRead && min(c.Old.Size, c.New.Size) <= maxReadBytes:
			if d, err = describeFiles(ctx, store, c); err != nil {
				return nil, err
			}
			read++
		}
		out = append(out, &skerryv1.Difference{Path: filelist.Name(c.Path), Summary: d.Summary, Lines: d.Lines})
	}
	return out, nil
}

func describeFiles(ctx context.Context, store *cas.Store, c treeedit.Change) (filediff.Difference, error) {
	original, err := store.OpenFile(ctx, *c.Old)
	if err != nil {
		return filediff.Difference{}, err
	}
	defer func() { _ = original.Close() }()
	rerun, err := store.OpenFile(ctx, *c.New)
	if err != nil {
		return filediff.Difference{}, err
	}
	defer func() { _ = rerun.Close() }()
	return filediff.Describe(c.Path, io.NewSectionReader(original, 0, c.Old.Size), io.NewSectionReader(rerun, 0, c.New.Size))
}
