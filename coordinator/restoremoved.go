package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	restoreRetry = 2 * time.Second
	// restoreWait is how long a call waits for its workspace to be restored.
	restoreWait = 10 * time.Second
	// maxEnvironmentIDs limits what a runner can put into one workspace record.
	maxEnvironmentIDs = 16384
	moveTimeout       = 6 * time.Hour
	// Workspaces that are restored at once.
	restoresAtOnce = 16
)

// restorer has moved workspaces restored by their new runners.
type restorer struct {
	c  *Coordinator
	wg sync.WaitGroup
	// after is the workspace that was begun last: those behind it come next, so
	// that none waits for others that can't be restored.
	after string

	mu   sync.Mutex
	busy map[string]bool
	// failed has when the last attempt did.
	failed map[string]time.Time
}

// restoreWorkspaces is a leader's task.
func (c *Coordinator) restoreWorkspaces(ctx context.Context) {
	r := &restorer{c: c, busy: map[string]bool{}, failed: map[string]time.Time{}}
	defer r.wg.Wait()
	for {
		changed := c.state.ChangedIn(state.Fleet)
		var again <-chan time.Time
		if waiting := c.state.Read().Restoring(); len(waiting) > 0 {
			r.round(ctx, waiting)
			again = time.After(restoreRetry)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
			pauseFor(ctx, upkeepDelay)
		case <-again:
		}
	}
}

// round begins what can be restored now and has a place.
func (r *restorer) round(ctx context.Context, waiting []*raftlogv1.Workspace) {
	first := 0
	for first < len(waiting) && waiting[first].GetId() <= r.after {
		first++
	}
	for i := range waiting {
		ws := waiting[(first+i)%len(waiting)]
		if !r.c.restorable(ws) {
			continue
		}
		if !r.begin(ctx, ws.GetId()) {
			return
		}
	}
}

// restorable reports whether the runners are linked that it takes to restore ws.
func (c *Coordinator) restorable(ws *raftlogv1.Workspace) bool {
	view, from := c.state.Read(), ws.GetRestore().GetRunner()
	if b := handoverBranch(view, ws); b != nil {
		from = b.GetRunner()
	}
	return !ws.GetLost() && c.links.get(ws.GetRunner()) != nil && (view.Runner(from) == nil || c.links.get(from) != nil)
}

// handoverBranch returns the branch whose final head a restore should use. It
// returns nil if there is none or its runner is down, which leaves the replica.
func handoverBranch(view state.Reader, ws *raftlogv1.Workspace) *raftlogv1.Branch {
	b := view.Branch(ws.GetHandover())
	if b.GetState() == skerryv1.BranchLost || view.Runner(b.GetRunner()).GetState() != skerryv1.RunnerUp {
		return nil
	}
	return b
}

// awaitRestore waits up to limit for a restore in progress, and returns the
// workspace's record. It never follows the workspace to another runner.
func (c *Coordinator) awaitRestore(ctx context.Context, ws *raftlogv1.Workspace, limit time.Duration) *raftlogv1.Workspace {
	if ws.GetRestore() == nil {
		return ws
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		changed := c.state.Changed()
		now := c.state.Read().Workspace(ws.GetId())
		if now.GetRunner() != ws.GetRunner() {
			return ws
		}
		if now.GetRestore() == nil || !c.restorable(now) || !awaitChange(ctx, changed, inboxMoment) {
			return now
		}
	}
}

// begin reports false when as many as may be are under way.
func (r *restorer) begin(ctx context.Context, id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if failed, ok := r.failed[id]; r.busy[id] || (ok && time.Since(failed) < restoreRetry) {
		return true
	}
	if len(r.busy) >= restoresAtOnce {
		return false
	}
	r.busy[id], r.after = true, id
	delete(r.failed, id)
	r.wg.Go(func() {
		err := r.c.restoreMoved(ctx, id)
		if err != nil && ctx.Err() == nil {
			r.c.logger.InfoContext(ctx, "workspace not restored yet", "workspace", id, "error", err)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.busy, id)
		if err != nil {
			r.failed[id] = time.Now()
		}
	})
	return true
}

// restoreMoved has the new runner restore a workspace, and records the result.
func (c *Coordinator) restoreMoved(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	view := c.state.Read()
	ws := view.Workspace(id)
	if ws.GetRestore() == nil {
		return nil
	}
	l := c.links.get(ws.GetRunner())
	if l == nil {
		return unreachable(ws.GetRunner())
	}
	req, err := c.fromHandover(ctx, ws, l)
	end := &raftlogv1.EndRestore{Workspace: id, Epoch: ws.GetEpoch(), HandedOver: req != nil}
	if req == nil && err == nil {
		req, err = c.fromReplica(ctx, ws, l)
	}
	if end.SourceMissing = errors.Is(err, errSourceMissing) && view.Recovers(); !end.SourceMissing {
		if err != nil {
			return err
		}
		req.Workspace, req.Agent, req.Epoch = id, ws.GetAgent(), ws.GetEpoch()
		res, err := l.transfers.AdoptWorkspace(ctx, connect.NewRequest(req))
		if err != nil {
			return fmt.Errorf("restore at %s: %w", l.name, err)
		}
		if end.Head = recordable(view, res.Msg.GetWorkspace()); view.Recovers() {
			moved := slices.DeleteFunc(res.Msg.GetEnvironmentIds(), func(id string) bool { return len(id) > maxDigest })
			end.EnvironmentIds = moved[:min(len(moved), maxEnvironmentIDs)]
		}
	}
	_, err = c.node.apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_EndRestore{EndRestore: end}})
	return err
}

// fromHandover has the old runner stop its writers and offer its final state. It
// returns nil if that runner cannot supply it.
func (c *Coordinator) fromHandover(ctx context.Context, ws *raftlogv1.Workspace, to *runnerLink) (*skerryv1.AdoptWorkspaceRequest, error) {
	b := handoverBranch(c.state.Read(), ws)
	if b == nil || !to.checked.Load() {
		return nil, nil
	}
	old := c.links.get(b.GetRunner())
	if old == nil {
		return nil, unreachable(b.GetRunner())
	}
	offered, source, err := c.offer(ctx, old, to.name, &skerryv1.OfferReplicaRequest{Workspace: ws.GetId(), Agent: ws.GetAgent(), Epoch: b.GetEpoch(), Bundle: true, Final: true})
	if connect.IsWireError(err) && connect.CodeOf(err) != connect.CodeUnavailable {
		c.logger.WarnContext(ctx, "handover failed; using the replica", "workspace", ws.GetId(), "error", err)
		return nil, nil
	}
	return adoption(offered.GetHead(), offered, source), err
}

var errSourceMissing = errors.New("the copy to restore from no longer exists")

func (c *Coordinator) fromReplica(ctx context.Context, ws *raftlogv1.Workspace, to *runnerLink) (*skerryv1.AdoptWorkspaceRequest, error) {
	view, from := c.state.Read(), ws.GetRestore()
	holder := c.links.get(from.GetRunner())
	whole := movesBundles(view, holder, to)
	switch {
	case from.GetRunner() == "":
		return adoption(from, nil, nil), nil
	case view.Runner(from.GetRunner()) == nil:
		return nil, errSourceMissing
	case holder == nil:
		return nil, unreachable(from.GetRunner())
	case !whole && (holder == to || from.GetSeq() == 0):
		return adoption(from, nil, nil), nil
	}
	offered, source, err := c.offer(ctx, holder, to.name, &skerryv1.OfferReplicaRequest{Workspace: ws.GetId(), Tree: from.GetDigest(), Commit: from.GetCommit(), Replica: true, Bundle: whole})
	if connect.CodeOf(err) == connect.CodeNotFound {
		err = errSourceMissing
	}
	return adoption(from, offered, source), err
}

func adoption(at snapshotRecord, offered *skerryv1.OfferReplicaResponse, source *skerryv1.PullSource) *skerryv1.AdoptWorkspaceRequest {
	return &skerryv1.AdoptWorkspaceRequest{Tree: at.GetDigest(), Commit: at.GetCommit(), Seq: at.GetSeq(), Bundle: offered.GetBundle(), Source: source}
}
