package images

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/platform"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// concurrentReplicas limits the copies in flight.
const concurrentReplicas = 8

// Replicas keeps a second copy of the named images of agents whose workspaces are replicated.
type Replicas struct {
	Store  statestore.Store
	Links  links.Directory
	Index  *Index
	Copier *Copier
	Namer  *Namer
	Placer *routing.Placer
	Logger *slog.Logger
	// Policy is the cluster's default for workspaces.
	Policy string
	// Forget drops what is remembered of where an agent's images are.
	Forget func(agent string)
	// Behind reports the number of names that lack their replica.
	Behind func(float64)
}

// Run is a leader's task.
func (r *Replicas) Run(ctx context.Context) {
	copies := &task.Pool{Size: concurrentReplicas, Retry: links.ReplicaRetry, MaxRetry: 10 * time.Minute}
	task.Every(ctx, time.Second, func() { r.replicate(ctx, r.Store.Read(), copies) })
	copies.Wait()
	r.Index.Names.endTerm()
	r.Behind(0)
}

// replicate starts the copies that are due.
func (r *Replicas) replicate(ctx context.Context, view state.Reader, copies *task.Pool) {
	single := r.unreplicated(view)
	r.Behind(float64(len(single)))
	// After a leader change, a runner that has not reported yet may have the replicas.
	if len(single) == 0 || slices.ContainsFunc(view.Runners(), r.awaited) {
		return
	}
	for _, i := range rand.Perm(len(single)) { // names that no runner can take must not starve the others
		n := single[i]
		copies.Go(n.GetAgent()+" "+n.GetImageId(), func() error { return r.addReplica(ctx, n) })
	}
}

func (r *Replicas) awaited(runner *raftlogv1.Runner) bool {
	l := r.Links.Get(runner.GetName())
	return runner.GetState() == skerryv1.RunnerUp && !r.Index.Names.Knows(runner.GetName()) && (l == nil || l.MovesInstances())
}

func (r *Replicas) unreplicated(view state.Reader) (single []Named) {
	wanted := map[string]bool{}
	isPilot := func(runner string) bool { return view.Pilot(runner) != nil }
	for _, n := range r.Index.Names.All() {
		if _, known := wanted[n.GetAgent()]; !known {
			wanted[n.GetAgent()] = r.replicates(view, n.GetAgent())
		}
		if wanted[n.GetAgent()] && len(n.Holders) > 0 && len(slices.DeleteFunc(slices.Clone(n.Holders), isPilot)) < 2 {
			single = append(single, n)
		}
	}
	return single
}

// replicates follows the policies of an agent's workspaces, or the default if it has none.
func (r *Replicas) replicates(view state.Reader, agent string) bool {
	if routing.NotPurged(view, agent) != nil {
		return false
	}
	workspaces := view.WorkspacesOfAgent(agent)
	if len(workspaces) == 0 {
		return r.Policy != skerryv1.ReplicateNone
	}
	return slices.ContainsFunc(workspaces, func(ws *raftlogv1.Workspace) bool {
		return cmp.Or(ws.GetReplicationPolicy(), r.Policy) != skerryv1.ReplicateNone
	})
}

// addReplica prefers a runner with the name's older image, which shares layers and then loses the name.
func (r *Replicas) addReplica(ctx context.Context, n Named) error {
	owner := &raftlogv1.Workspace{Agent: n.GetAgent()}
	fits := func(runner string) bool { return !slices.Contains(n.Holders, runner) && r.Fits(n.ImageName, runner) }
	to := r.Placer.Choose(owner, func(runner string) bool { return slices.Contains(n.outdated, runner) && fits(runner) })
	if to == "" {
		to = r.Placer.Choose(owner, fits)
	}
	source := slices.IndexFunc(n.Holders, func(runner string) bool { return r.Links.Get(runner) != nil })
	if to == "" || source < 0 {
		return nil // it stays behind until a runner connects
	}
	err := r.CopyTo(ctx, n.ImageName, n.Holders[source], to)
	if err != nil && ctx.Err() == nil {
		r.Logger.WarnContext(ctx, "image not replicated", "agent", n.GetAgent(), "image", n.GetName(), "to", to, "error", err)
	}
	return err
}

// Fits reports whether a runner can keep a copy of an image.
func (r *Replicas) Fits(n *skerryv1.ImageName, runner string) bool {
	view, l := r.Store.Read(), r.Links.Get(runner)
	if l == nil || !l.MovesInstances() || view.Pilot(runner) != nil {
		return false
	}
	return view.Runner(runner).GetStorageOnly() || slices.Contains(platform.RunBy(l.Census.Report().GetSummary()), n.GetArchitecture())
}

// CopyTo copies an image with all its names, and updates the index.
func (r *Replicas) CopyTo(ctx context.Context, n *skerryv1.ImageName, from, runner string) error {
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	if r.Links.Get(from) == nil {
		return rpcerr.Unreachable(from)
	}
	to, err := r.Copier.finder.Router.Reach(n.GetAgent(), runner, "")
	if err != nil {
		return err
	}
	if _, err := r.Copier.copy(ctx, from, to, n.GetAgent(), n.GetImageId(), "", inFull); err != nil {
		return err
	}
	r.Namer.RepairAfterCopy(ctx, to, n.GetImageId())
	r.Forget(n.GetAgent())
	return r.Namer.Align(ctx, to, n.GetName(), "") // the runner may have had the name on an image with a later time
}
