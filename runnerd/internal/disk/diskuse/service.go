package diskuse

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/arrival"
	"skerry.internal/runnerd/internal/files/recipe"
	"skerry.internal/runnerd/workspace"
)

// Service implements StorageService. The coordinator has authorized its calls.
type Service struct {
	Meter Meter
	Guard *Guard
	// Runner and Dir are the runner's name and data directory.
	Runner, Dir string
	// Workspace opens the workspace that a call was routed to.
	Workspace func(context.Context, http.Header) (*workspace.Workspace, error)
	// Reclaim drops all but keep commits of a head and frees their space.
	Reclaim func(ctx context.Context, head string, keep int) error
	// Measuring limits concurrent measurements by its capacity.
	Measuring chan struct{}
}

// measure returns the use of one agent, or of all if only is empty, largest first.
func (s Service) measure(ctx context.Context, only string) (list []*skerryv1.AgentStorage, err error) {
	select {
	case s.Measuring <- struct{}{}:
		defer func() { <-s.Measuring }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	uses, err := s.Meter.Measure(ctx, only)
	if err != nil {
		return nil, err
	}
	s.Guard.Explain(ctx, uses)
	for _, u := range uses {
		list = append(list, u.AgentStorage)
	}
	if only != "" && len(list) == 0 {
		return nil, problem.Missing("workspace", "the workspace was deleted")
	}
	slices.SortFunc(list, func(a, b *skerryv1.AgentStorage) int {
		return cmp.Or(cmp.Compare(b.GetTotalBytes(), a.GetTotalBytes()), cmp.Compare(a.GetAgent(), b.GetAgent()))
	})
	return list, nil
}

func (s Service) disk() *skerryv1.RunnerStorage {
	var fs unix.Statfs_t
	_ = s.Meter.Store.Statfs(s.Dir, &fs) // unknown sizes are 0
	return &skerryv1.RunnerStorage{Runner: s.Runner, TotalBytes: fs.Blocks * uint64(fs.Bsize), FreeBytes: fs.Bavail * uint64(fs.Bsize)}
}

// GetStorage implements StorageService.
func (s Service) GetStorage(ctx context.Context, req *connect.Request[skerryv1.GetStorageRequest]) (*connect.Response[skerryv1.GetStorageResponse], error) {
	w, err := s.Workspace(ctx, req.Header())
	if err != nil {
		return nil, err
	}
	list, err := s.measure(ctx, w.Agent)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.GetStorageResponse{Agent: list[0], Runner: s.disk()}
	if keep := req.Msg.GetPreviewKeepSnapshots(); keep > 0 {
		if out.Undeclared, err = recipe.Endangered(ctx, s.Meter.Store, w.Head(), int(keep)); err != nil {
			return nil, err
		}
	}
	return connect.NewResponse(out), nil
}

// ListStorage implements StorageService.
func (s Service) ListStorage(ctx context.Context, _ *connect.Request[skerryv1.ListStorageRequest]) (*connect.Response[skerryv1.ListStorageResponse], error) {
	list, err := s.measure(ctx, "")
	if err != nil {
		return nil, err
	}
	out := &skerryv1.ListStorageResponse{Agents: list, Runner: s.disk()}
	public := s.Meter.Images.DiskUse()[""]
	out.Runner.RegistryImageBytes = uint64(public.Stored + public.Unpacked.Bytes)
	out.Runner.ReplicaBytes, out.Runner.ArtifactBytes, err = s.Meter.Pinned(ctx)
	return connect.NewResponse(out), err
}

// PruneStorage implements StorageService.
func (s Service) PruneStorage(ctx context.Context, req *connect.Request[skerryv1.PruneStorageRequest]) (*connect.Response[skerryv1.PruneStorageResponse], error) {
	w, err := s.Workspace(ctx, req.Header())
	if err != nil {
		return nil, err
	}
	before, err := s.measure(ctx, w.Agent)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.PruneStorageResponse{}
	if out.RemovedSnapshots, err = s.prune(ctx, w, req.Msg); err != nil {
		return nil, err
	}
	after, err := s.measure(ctx, w.Agent)
	if err != nil {
		return nil, err
	}
	out.Agent, out.Runner = after[0], s.disk()
	out.FreedBytes = before[0].GetTotalBytes() - min(after[0].GetTotalBytes(), before[0].GetTotalBytes())
	return connect.NewResponse(out), nil
}

// prune removes files first, because garbage collection needs a little space.
func (s Service) prune(ctx context.Context, w *workspace.Workspace, req *skerryv1.PruneStorageRequest) (snapshots uint32, err error) {
	defer s.Guard.Forget()
	m := s.Meter
	if req.GetLogs() {
		err = errors.Join(m.Outputs.Erase(w.Agent), m.Engine.Retention.DropLogs(ctx, w.Agent))
	}
	if req.GetWorkerFiles() && m.Workers != nil {
		err = errors.Join(err, m.Workers.Erase(ctx, w.ID))
	}
	head, keep := w.Head(), int(req.GetKeepSnapshots())
	if err != nil || keep == 0 || head.Seq == 0 {
		return 0, err
	}
	log, err := m.Store.Log(ctx, head.Commit, 0)
	log = arrival.Without(log)
	if err != nil || len(log) <= keep {
		return 0, err
	}
	return uint32(len(log) - keep), s.Reclaim(ctx, head.Name, keep)
}
