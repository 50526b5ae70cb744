package runners

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const maxDestinations = 64

type migrator interface {
	Advance(ctx context.Context, r *raftlogv1.Runner, past bool) *raftlogv1.Migration
	Retain(draining map[string]bool)
}

// newMigration returns nil for a drain that moves nothing.
func (s *Service) newMigration(ctx context.Context, req *skerryv1.DrainRunnerRequest) (*raftlogv1.Migration, error) {
	view, to := s.Store.Read(), req.GetMigrateTo()
	switch {
	case !req.GetMigrate() && len(to) > 0:
		return nil, problem.Invalid("migrateTo", "set migrate (--migrate)", "can be set only with migrate")
	case !req.GetMigrate():
		return nil, nil
	case len(to) > maxDestinations:
		return nil, problem.Limit("migrateTo", "64 runners", "name fewer, or none to allow all")
	}
	for _, name := range to {
		if view.Runner(name) == nil {
			return nil, routing.UnknownRunner(view, auth.Caller(ctx), name, "migrateTo")
		}
		if name == req.GetRunner() {
			return nil, problem.Invalid("migrateTo", "name another runner", "%q is the runner to drain", name)
		}
	}
	n := uint32(len(view.WorkspacesOfRunner(req.GetRunner())))
	for _, ws := range view.Visitors() {
		if ws.GetVisitHome() == req.GetRunner() {
			n++
		}
	}
	return &raftlogv1.Migration{To: to, Workspaces: n, WorkspacesLeft: n}, nil
}

// advanceMigration records the progress. The rest of the drain follows its end.
func (d *Drainer) advanceMigration(ctx context.Context, r *raftlogv1.Runner, drain *raftlogv1.Drain, now time.Time) {
	past := !now.Before(drain.GetDeadline().AsTime())
	if past { // only a stopped instance can move
		_, past = d.awaitInstances(ctx, r, drain, now)
	}
	if drain.Migration = d.Migrator.Advance(ctx, r, past); !proto.Equal(drain, r.GetDrain()) {
		d.commitDrain(ctx, r, skerryv1.RunnerDraining, drain)
	}
}

// migrationDetail is the start of the summary of a drain.
func migrationDetail(m *raftlogv1.Migration) string {
	switch {
	case m == nil:
		return ""
	case m.GetInstancesLeft()+m.GetImagesLeft() > 0:
		return fmt.Sprintf("%d workspaces, %d artifact versions, %d instances and %d named images could not move; ",
			m.GetWorkspacesLeft(), m.GetArtifactsLeft(), m.GetInstancesLeft(), m.GetImagesLeft())
	case m.GetWorkspacesLeft()+m.GetArtifactsLeft() == 0 && len(m.GetObstacles()) > 0:
		return "named volumes, instances and named images may remain; "
	case m.GetWorkspacesLeft()+m.GetArtifactsLeft() == 0:
		return "all workspaces, artifacts, instances and named images are on other runners; "
	}
	return fmt.Sprintf("%d workspaces and %d artifact versions could not move; ", m.GetWorkspacesLeft(), m.GetArtifactsLeft())
}

func apiMigration(m *raftlogv1.Migration) *skerryv1.RunnerMigration {
	if m == nil {
		return nil
	}
	out := &skerryv1.RunnerMigration{Workspaces: m.GetWorkspaces(), WorkspacesLeft: m.GetWorkspacesLeft(), ArtifactsLeft: m.GetArtifactsLeft(),
		InstancesLeft: m.GetInstancesLeft(), ImagesLeft: m.GetImagesLeft()}
	for _, o := range m.GetObstacles() {
		out.Obstacles = append(out.Obstacles, &skerryv1.MigrationObstacle{Id: o.GetId(), Reason: o.GetReason(), Message: o.GetMessage(), Remedy: o.GetRemedy()})
	}
	return out
}
