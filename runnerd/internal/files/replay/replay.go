// Package replay is the runner's side of a rerun from the sources. It repeats recorded changes of
// files in the rerun's fork, and compares the fork with the original. The commands between those
// calls are ordinary executions.
//
// The service has no state. Each call names the fork's snapshot that it starts from, and fetches
// the recipe if this runner lacks it. A call can therefore be repeated, also after the fork has moved.
package replay

import (
	"context"
	"errors"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/internal/base/filetime"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/filelist"
	"skerry.internal/runnerd/internal/files/recipe"
	"skerry.internal/runnerd/internal/files/treeedit"
	"skerry.internal/runnerd/workspace"
)

// Service implements skerry.v1.ReplayControlService.
type Service struct {
	Store      *cas.Store
	Workspaces *workspace.Manager
	// Borrow keeps a tree in the store until release. It fetches the tree if necessary.
	Borrow func(context.Context, cas.Digest, *skerryv1.PullSource) (route string, release func(), err error)
	// Lease waits for the right to change a workspace.
	Lease func(context.Context, *workspace.Workspace, workspace.Claim) (release func(), err error)
}

// fork is a rerun's workspace during one call.
type fork struct {
	*workspace.Workspace
	store *cas.Store
	// original is the tree of the recipe or version, and files is the snapshot that the call starts from.
	original, files cas.Digest
	// release lets the store collect the original.
	release func()
}

func (s Service) open(ctx context.Context, req *skerryv1.RerunFork) (f fork, err error) {
	f.store = s.Store
	if f.Workspace, err = s.Workspaces.Get(ctx, req.GetWorkspace(), req.GetAgent(), req.GetEpoch()); err != nil {
		return f, err
	}
	if f.files, err = f.snapshot(ctx, req.GetSnapshot()); err != nil {
		return f, err
	}
	if f.original, err = cas.ParseDigest(req.GetTree()); err != nil {
		return f, problem.Invalid("fork.tree", "call through a coordinator", "is not a digest")
	}
	_, f.release, err = s.Borrow(ctx, f.original, req.GetSource())
	return f, err
}

// snapshot returns a tree of the fork's history, or the empty tree for "".
func (f fork) snapshot(ctx context.Context, digest string) (cas.Digest, error) {
	if digest == "" {
		return cas.Digest{}, nil
	}
	v, err := f.View(ctx, digest)
	if err != nil {
		return cas.Digest{}, err
	}
	return v.Tree, nil
}

// recorded returns what a step changed in the original, and the tree that it left.
func (f fork) recorded(ctx context.Context, step *skerryv1.ChainStep) ([]treeedit.Change, cas.Digest, error) {
	before, errBefore := recipe.Snapshot(ctx, f.store, f.original, step.GetBefore())
	after, errAfter := recipe.Snapshot(ctx, f.store, f.original, step.GetAfter())
	if err := errors.Join(errBefore, errAfter); err != nil {
		return nil, after, err
	}
	changes, err := treeedit.Changes(ctx, f.store, before, after)
	return changes, after, err
}

// ReplayChange implements ReplayControlServiceHandler.
func (s Service) ReplayChange(ctx context.Context, req *connect.Request[skerryv1.ReplayChangeRequest]) (*connect.Response[skerryv1.ReplayChangeResponse], error) {
	f, err := s.open(ctx, req.Msg.GetFork())
	if err != nil {
		return nil, err
	}
	defer f.release()
	tree, out, err := f.replay(ctx, req.Msg)
	if err != nil || tree == f.files {
		return connect.NewResponse(out), err
	}
	release, err := s.Lease(ctx, f.Workspace, workspace.Claim{Access: workspace.Exclusive, Owner: "a rerun"})
	if err != nil {
		return nil, err
	}
	defer release()
	if err := f.Fill(ctx, tree); err != nil {
		return nil, err
	}
	committed, err := f.Commit(context.WithoutCancel(ctx), "rerun:")
	out.Snapshot = committed.Snapshot.GetDigest()
	return connect.NewResponse(out), err
}

// replay stores the fork's files as the change leaves them.
func (f fork) replay(ctx context.Context, req *skerryv1.ReplayChangeRequest) (cas.Digest, *skerryv1.ReplayChangeResponse, error) {
	step := req.GetStep()
	recorded, after, err := f.recorded(ctx, step)
	if err != nil {
		return cas.Digest{}, nil, err
	}
	var changes []treeedit.Change
	have, written, hidden := newFinder(f.store, f.files), filelist.Set{}, filelist.Set{}
	for _, c := range recorded {
		if req.GetOmitSensitive() && filelist.Secret(c.Path) || !within(workspace.Display(c.Path), step.GetOnlyPath()) {
			continue
		}
		present, err := have.find(ctx, c.Path)
		if err != nil {
			return cas.Digest{}, nil, err
		}
		asRecorded := treeedit.SameContent(present, c.Old)
		// Of the changes during a concurrent step, those that the rerun has made itself were another step's.
		unattributed := step.GetConcurrent() && step.GetOnlyPath() == ""
		switch {
		case unattributed && (!asRecorded || c.KeepsContent()):
		case c.KeepsContent(): // the fork's own content gets the new time or mode
			if present != nil && present.Type == c.New.Type {
				touched := *present
				touched.MTime, touched.Mode = c.New.MTime, c.New.Mode
				changes = append(changes, treeedit.Change{Path: c.Path, New: &touched})
			}
		default:
			changes = append(changes, c)
			written.AddChange(c)
			if !asRecorded && treeedit.IsFile(c.New) && !treeedit.SameContent(present, c.New) && filelist.IsResult(c.Path) {
				hidden.Add(c.Path)
			}
		}
	}
	out := &skerryv1.ReplayChangeResponse{Snapshot: req.GetFork().GetSnapshot(), Written: written.List(), Hidden: hidden.List()}
	if len(changes) == 0 {
		return f.files, out, nil
	}
	base, err := f.root(ctx, after)
	if err != nil {
		return cas.Digest{}, nil, err
	}
	renewTimes(changes, req.GetChainStarted().AsTime())
	tree, err := treeedit.Apply(ctx, f.store, base, changes)
	return tree, out, err
}

// within reports whether path is dir or below it. Every path is within "".
func within(path, dir string) bool {
	return dir == "" || path == dir || strings.HasPrefix(path, dir+"/")
}

// root returns the fork's files. If it has none yet, it returns an empty root with the mode of like.
func (f fork) root(ctx context.Context, like cas.Digest) (cas.Digest, error) {
	if !f.files.IsZero() {
		return f.files, nil
	}
	dir, err := f.store.ReadDir(ctx, like)
	if err != nil {
		return cas.Digest{}, err
	}
	return f.store.PutDirectory(ctx, &cas.Directory{Root: true, Mode: dir.Mode, MTime: dir.MTime})
}

// renewTimes makes the changed files newer than those of earlier steps, as they were in the original,
// and keeps their order. A file that is older than the chain keeps its time, so it stays older than all.
func renewTimes(changes []treeedit.Change, chainStarted time.Time) {
	var renewed []*cas.Entry
	var files []filetime.File
	for _, c := range changes {
		if c.New != nil && c.New.MTime.After(chainStarted) {
			renewed, files = append(renewed, c.New), append(files, filetime.File{Time: c.New.MTime})
		}
	}
	schedule := filetime.NewSchedule(files)
	for _, e := range renewed {
		e.MTime = schedule.At(e.MTime)
	}
}
