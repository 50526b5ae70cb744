package reclaim

import (
	"context"
	"errors"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/links"
	"skerry.internal/coordinator/internal/task"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// stopTimeout limits one attempt to stop a runner's orphaned instances.
const stopTimeout = time.Minute

// StopOrphans is a leader's task. It stops the instances of archived agents, and those
// that mount a workspace that has left their runner.
func (s *Stopper) StopOrphans(ctx context.Context) {
	pool := &task.Pool{Size: links.MaxConcurrent, Retry: eraseRetry}
	defer pool.Wait()
	task.Every(ctx, time.Second, func() {
		view := s.Store.Read()
		s.Links.KeepCensuses(func(name string) bool { return view.Runner(name) != nil })
		for _, l := range s.Links.All() {
			if found := orphans(view, l); len(found) > 0 {
				pool.Go(l.Name, func() error { return s.stopOrphans(ctx, l, found) })
			}
		}
	})
}

// orphan selects the instances of an agent: all, or those that mount a workspace.
type orphan struct{ agent, workspace, reason string }

func orphans(view state.Reader, l *links.Link) (found []orphan) {
	for _, a := range l.Census.Report().GetAgents() {
		if a.GetLive() > 0 && view.Agent(a.GetAgent()).GetArchived() != nil {
			found = append(found, orphan{agent: a.GetAgent(), reason: archivedReason})
			continue
		}
		for _, id := range a.GetWorkspaces() {
			if view.Workspace(id).GetRunner() != l.Name {
				found = append(found, orphan{a.GetAgent(), id, "its workspace was moved or deleted"})
			}
		}
	}
	return found
}

func (s *Stopper) stopOrphans(ctx context.Context, l *links.Link, found []orphan) (err error) {
	limited, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	for _, o := range found {
		err = errors.Join(err, l.StopInstances(limited, o.agent, o.workspace, o.reason))
	}
	if err != nil && ctx.Err() == nil {
		s.Logger.WarnContext(ctx, "instances not stopped", "runner", l.Name, "error", err)
	}
	return err
}

// instanceRunners lists the runners that may have instances or images of a purge's agents.
// The name stays taken until each has erased them.
func (e *Eraser) instanceRunners(d *raftlogv1.Deletion) (names []string) {
	view := e.Store.Read()
	if d.GetKind() != skerryv1.DeletesAgent || view.ActiveVersion() < state.InstanceVersion {
		return nil
	}
	for _, r := range view.Runners() {
		if census := e.Links.Census(r.GetName()); r.GetVersion() != "" && (census == nil || census.Report() != nil) {
			names = append(names, r.GetName())
		}
	}
	return names
}

// erase removes one part of a deletion from a runner.
func erase(ctx context.Context, l *links.Link, d *raftlogv1.Deletion, part *raftlogv1.Erasure) error {
	agent, workspace, known := part.GetAgent(), part.GetWorkspace(), l.Census.Report() != nil
	var err error
	switch {
	case !known && workspace == "":
		return nil
	case known && d.GetKind() == skerryv1.DeletesAgent:
		err = l.EraseInstances(ctx, agent)
	case known && d.GetKind() == skerryv1.DeletesWorkspace && l.Census.HasGuest(agent):
		err = l.StopInstances(ctx, agent, workspace, "its workspace was deleted")
	}
	if err != nil {
		return err
	}
	if _, err = l.Reclaim.EraseWorkspace(ctx, eraseRequest(d, part, false)); err == nil && slices.Contains(d.GetAgents(), agent) {
		l.Census.RemoveGuest(agent)
	}
	return err
}
