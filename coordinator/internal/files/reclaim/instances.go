package reclaim

import (
	"context"
	"time"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/ending"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// StopArchivedInstances is a leader's task. It follows the runners' reports, so it also
// reaches a runner that was down during the archive.
func (s *Stopper) StopArchivedInstances(ctx context.Context) {
	pool := &task.Pool{Size: links.MaxConcurrent, Retry: eraseRetry}
	defer pool.Wait()
	task.Every(ctx, time.Second, func() {
		view := s.Store.Read()
		s.Links.KeepCensuses(func(name string) bool { return view.Runner(name) != nil })
		for _, l := range s.Links.All() {
			for _, a := range l.Census.Report().GetAgents() {
				if a.GetLive() > 0 && view.Agent(a.GetAgent()).GetArchived() != nil {
					pool.Go(l.Name+" "+a.GetAgent(), func() error { return s.stopInstances(ctx, l, a.GetAgent()) })
				}
			}
		}
	})
}

func (s *Stopper) stopInstances(ctx context.Context, l *links.Link, agent string) error {
	err := l.StopInstances(ctx, agent, ending.Requested, archivedReason)
	if err != nil && ctx.Err() == nil {
		s.Logger.WarnContext(ctx, "instances of an archived agent not stopped", "runner", l.Name, "agent", agent, "error", err)
	}
	return err
}

// instanceRunners lists the runners that may have instances or images of a purge's agents.
// The name stays taken until each has erased them.
func instanceRunners(view state.Reader, runners links.Directory, d *raftlogv1.Deletion) (names []string) {
	if d.GetKind() != skerryv1.DeletesAgent || view.ActiveVersion() < state.InstanceVersion {
		return nil
	}
	for _, r := range view.Runners() {
		if census := runners.Census(r.GetName()); r.GetVersion() != "" && (census == nil || census.Report() != nil) {
			names = append(names, r.GetName())
		}
	}
	return names
}

// erase removes one part of a deletion from a runner.
func erase(ctx context.Context, l *links.Link, d *raftlogv1.Deletion, part *raftlogv1.Erasure) error {
	if part.GetWorkspace() == "" && l.Census.Report() == nil { // a runner that is too old for instances
		return nil
	}
	_, err := l.Reclaim.EraseWorkspace(ctx, eraseRequest(d, part, false))
	if err == nil && d.GetKind() == skerryv1.DeletesAgent {
		l.Census.RemoveGuest(part.GetAgent())
	}
	return err
}
