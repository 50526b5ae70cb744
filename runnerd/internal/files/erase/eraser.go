// Package erase is the runner's side of deleting workspaces and stopping agents.
package erase

import (
	"context"
	"errors"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/envmgr"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/rankcopy"
	"skerry.internal/runnerd/internal/files/move"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/tools/toolhost"
	"skerry.internal/runnerd/outputs"
	"skerry.internal/runnerd/workspace"
)

// Eraser implements ReclaimControlService. Each method can be repeated after a crash.
type Eraser struct {
	Mover   move.Mover
	Outputs *outputs.Store
	// Images, Instances, Workers, Copies and Collect, which requests a garbage collection, may be nil.
	Images    *imagestore.Store
	Instances *instances.Manager
	Workers   *toolhost.Host
	Copies    *rankcopy.Copies
	Collect   func(release func())
}

// scope is what one request removes.
type scope struct {
	*skerryv1.EraseWorkspaceRequest
	// ids has the workspace and, in a purge, the agent's others that no coordinator records.
	ids []string
	// open are those of them whose current epoch is removed.
	open []*workspace.Workspace
	// last: the agent has nothing else on this runner.
	last bool
}

func (e Eraser) scopeOf(req *skerryv1.EraseWorkspaceRequest) scope {
	s, all := scope{EraseWorkspaceRequest: req, ids: []string{req.GetWorkspace()}}, e.Mover.Workspaces.OfAgent(req.GetAgent())
	if req.GetWorkspace() == "" {
		s.ids = nil
	}
	others := slices.DeleteFunc(all, func(id string) bool { return id == req.GetWorkspace() })
	if req.GetPurge() && !req.GetDryRun() { // a dry run measures each workspace separately
		s.ids, others = append(s.ids, others...), nil
	}
	for _, id := range s.ids {
		if w := e.Mover.Workspaces.Open(id); w != nil && (req.GetEpoch() == 0 || req.GetEpoch() == w.Epoch()) {
			s.open = append(s.open, w)
		}
	}
	s.last = len(others) == 0 && req.GetEpoch() == 0
	return s
}

// EraseWorkspace implements ReclaimControlService.
func (e Eraser) EraseWorkspace(ctx context.Context, req *connect.Request[skerryv1.EraseWorkspaceRequest]) (*connect.Response[skerryv1.EraseWorkspaceResponse], error) {
	guest := req.Msg.GetWorkspace() == "" && req.Msg.GetPurge() // it may have only instances and images here
	if _, err := ids.Parse(ids.Workspace, req.Msg.GetWorkspace()); err != nil && !guest || req.Msg.GetAgent() == "" {
		return nil, problem.Invalid("workspace", "call through a coordinator", "a workspace id and an agent are required")
	}
	s := e.scopeOf(req.Msg)
	if s.GetDryRun() {
		sizes, err := e.measure(ctx, s)
		return connect.NewResponse(&skerryv1.EraseWorkspaceResponse{Bytes: sizes}), err
	}
	freesSpace := !s.GetKeepExecutions() || e.holdsExpired(ctx, s) // a move alone frees next to nothing
	for _, step := range []func(context.Context, scope) error{e.stop, e.eraseHistory, e.eraseWorkspaces} {
		if err := step(ctx, s); err != nil {
			return nil, err
		}
	}
	if e.Collect != nil && freesSpace {
		e.Collect(e.Mover.Transfers.ForgetServed)
	}
	return connect.NewResponse(&skerryv1.EraseWorkspaceResponse{}), nil
}

// holdsExpired reports whether the copy that a returned workspace replaces may have snapshots which expired while it was away.
func (e Eraser) holdsExpired(ctx context.Context, s scope) bool {
	current := e.Mover.Workspaces.Open(s.GetWorkspace())
	old, _ := e.Mover.Workspaces.AtEpoch(ctx, s.GetWorkspace(), s.GetEpoch()) // after an error, the periodic collection frees them
	if old == nil || old == current || current == nil {
		return false
	}
	log, _ := e.Mover.Store.Log(ctx, current.Head().Commit, 0)
	if len(log) == 0 {
		return false
	}
	oldest := log[len(log)-1]
	hasExpiredParent, _ := e.Mover.Store.Has(ctx, oldest.Parent)
	return hasExpiredParent || old.Head().Seq < oldest.Seq
}

// stop fences the workspaces, which also ties their environments to them, and ends their work.
func (e Eraser) stop(ctx context.Context, s scope) error {
	if s.GetPurge() && s.last && e.Instances != nil {
		if err := e.Instances.Erase(ctx, s.GetAgent()); err != nil {
			return err
		}
	}
	for _, w := range s.open {
		if s.GetEpoch() == 0 {
			e.Mover.Engine.Instances.StopEach(func(_, mounted string) bool { return mounted == w.ID }, "its workspace was deleted")
		}
		if e.Workers != nil {
			if err := e.Workers.Erase(ctx, w.ID); err != nil {
				return err
			}
		}
		err := e.Mover.Drain(ctx, w)
		var typed *problem.Error
		if errors.As(err, &typed) && typed.Reason == problem.WorkspaceNeedsRepair {
			// A writer is stuck on its commit, typically on a full disk. An empty directory can be committed.
			if err = errors.Join(w.Clear(), w.MakeTree()); err == nil {
				err = e.Mover.Drain(ctx, w)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (e Eraser) environments(ctx context.Context, s scope) ([]envmgr.Portable, error) {
	if e.Mover.Environments == nil {
		return nil, nil
	}
	active := slices.ContainsFunc(s.open, func(w *workspace.Workspace) bool { return !w.Fenced() })
	return e.Mover.Environments.Owned(ctx, s.GetAgent(), func(branch string) bool {
		return s.GetPurge() && s.last || branch == "" && active || workspace.IsBranch(branch, s.GetWorkspace(), s.GetEpoch())
	})
}

// executions includes the steps that built the environments.
func (e Eraser) executions(ctx context.Context, s scope, envs []envmgr.Portable) ([]string, error) {
	revisions := map[string]bool{}
	for _, p := range envs {
		for _, rev := range p.Revisions {
			revisions[rev.ID] = true
		}
	}
	return e.Mover.Engine.Recorded(ctx, s.GetAgent(), func(r *skerryv1.Execution) bool {
		earlierVisit := r.GetEpoch() < s.GetEpoch() && e.Mover.Engine.Runtime.IDs.Foreign(r.GetId()) // its home has the record
		inEpoch := s.GetEpoch() == 0 || r.GetEpoch() == s.GetEpoch() || earlierVisit
		return s.GetPurge() && s.last || revisions[r.GetWorkspace()] || r.GetWorkspace() == s.GetWorkspace() && inEpoch
	})
}

// eraseHistory removes executions, environments, outputs and images.
func (e Eraser) eraseHistory(ctx context.Context, s scope) error {
	envs, err := e.environments(ctx, s)
	if err != nil {
		return err
	}
	ran, err := e.executions(ctx, s, envs)
	if err == nil && !s.GetKeepExecutions() {
		err = e.Mover.Engine.Erase(ctx, s.GetAgent(), ran)
	}
	if err == nil && len(envs) > 0 {
		err = e.Mover.Environments.Erase(ctx, envs)
	}
	if err == nil && s.last {
		err = e.Outputs.Erase(s.GetAgent())
	}
	if err == nil && s.GetPurge() && s.last && e.Images != nil {
		err = e.Images.EraseAgent(ctx, s.GetAgent())
	}
	if err == nil && s.GetPurge() && s.last && e.Copies != nil {
		err = e.Copies.Drop(ctx, func(agent string, _ time.Time) bool { return agent == s.GetAgent() })
	}
	return err
}

func (e Eraser) eraseWorkspaces(ctx context.Context, s scope) error {
	for _, id := range s.ids {
		if s.GetEpoch() == 0 {
			if err := e.Mover.Release(ctx, id); err != nil {
				return err
			}
		}
		if err := e.Mover.Workspaces.Erase(ctx, id, s.GetEpoch()); err != nil {
			return err
		}
	}
	return nil
}
