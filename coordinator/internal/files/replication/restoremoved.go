package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/pause"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	restoreRetry    = 2 * time.Second
	maxRestoreRetry = 30 * time.Second
	// maxEnvironmentIDs limits what a runner can put into one workspace record.
	maxEnvironmentIDs = 16384
	moveTimeout       = 6 * time.Hour
	// RestoresAtOnce limits concurrent restores.
	RestoresAtOnce = 16
)

// Restorer restores moved workspaces on their new runners.
type Restorer struct {
	Store      statestore.Store
	Links      links.Directory
	Replicator *Replicator
	Router     router
	Logger     *slog.Logger
	restoring  task.KeyLock // by workspace
	omitted    sync.Map     // the moves whose omissions were reported
}

// RestoreWorkspaces is a leader's task.
func (r *Restorer) RestoreWorkspaces(ctx context.Context) {
	pool, after := &task.Pool{Size: RestoresAtOnce, Retry: restoreRetry, MaxRetry: maxRestoreRetry}, ""
	defer pool.Wait()
	for {
		changed := r.Store.ChangedIn(state.Fleet)
		var again <-chan time.Time
		if waiting := r.Store.Read().Restoring(); len(waiting) > 0 {
			after = r.restoreNext(ctx, pool, after, waiting)
			again = time.After(restoreRetry)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
			pause.For(ctx, task.ChangeDelay)
		case <-again:
		}
	}
}

// restoreNext starts restores in a circle from after, so that none waits for others
// that keep failing. It returns the last id that it started.
func (r *Restorer) restoreNext(ctx context.Context, pool *task.Pool, after string, waiting []*raftlogv1.Workspace) string {
	first := 0
	for first < len(waiting) && waiting[first].GetId() <= after {
		first++
	}
	for i := range waiting {
		ws := waiting[(first+i)%len(waiting)]
		why := r.obstacle(ws)
		if why != nil && ws.GetHead().GetDetail() == waitDetail(why) {
			continue
		}
		// A new epoch starts without the pause that earlier failures have built up.
		started, full := pool.Go(fmt.Sprintf("%s@%d", ws.GetId(), ws.GetEpoch()), func() error {
			if why != nil {
				return r.recordWait(ctx, ws, why)
			}
			err := r.restoreMoved(ctx, ws.GetId())
			if err != nil && ctx.Err() == nil {
				r.Logger.InfoContext(ctx, "workspace not restored yet", "workspace", ws.GetId(), "error", err)
				err = errors.Join(err, r.recordWait(ctx, ws, failedAttempt(ws, err)))
			}
			return err
		})
		if full {
			break
		}
		if started {
			after = ws.GetId()
		}
	}
	return after
}

// restoreMoved has the new runner restore a workspace, and records the result.
func (r *Restorer) restoreMoved(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	unlock, err := r.restoring.Lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	view := r.Store.Read()
	ws := view.Workspace(id)
	if ws.GetRestore() == nil {
		return nil
	}
	l := r.Links.Get(ws.GetRunner())
	if l == nil {
		return rpcerr.Unreachable(ws.GetRunner())
	}
	end := &raftlogv1.EndRestore{Workspace: id, Epoch: ws.GetEpoch()}
	req, err := r.fromSalvage(ctx, ws, l)
	if end.HandedOver = routing.HandoverBranch(view, ws) != nil; req == nil && err == nil {
		req, err = r.fromHandover(ctx, ws, l)
		end.HandedOver = req != nil
	}
	if req == nil && err == nil {
		req, err = r.fromReplica(ctx, ws, l)
	}
	if end.SourceMissing = errors.Is(err, errSourceMissing) && view.Recovers(); !end.SourceMissing {
		if err != nil {
			return err
		}
		req.Workspace, req.Agent, req.Epoch = id, ws.GetAgent(), ws.GetEpoch()
		req.HomeLimits = routing.HomeLimits(r.Links, ws)
		res, err := r.adopt(ctx, ws, l, req, end.GetHandedOver())
		if err != nil {
			return err
		}
		if end.Head = recordable(view, res.GetWorkspace()); view.Recovers() {
			moved := slices.DeleteFunc(res.GetEnvironmentIds(), func(id string) bool { return len(id) > input.MaxDigest })
			// A copy from the workspace's last epoch has had every recorded environment.
			hadAll := end.GetHandedOver() || ws.GetRestore().GetEpoch()+1 == ws.GetEpoch()
			// A runner without environments reports none, although they still exist.
			if hadAll && slices.Contains(l.Inventory().Serves, skerryv1.PermissionEnvironments) {
				moved = append(moved, deletedEnvironments(ws, view.BranchesOfWorkspace(id), moved)...)
			}
			end.EnvironmentIds = moved[:min(len(moved), maxEnvironmentIDs)]
		}
	}
	_, err = r.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_EndRestore{EndRestore: end}})
	if loss := r.Replicator.lossOf(ws); err == nil && loss != nil {
		r.Replicator.accepted.CompareAndDelete(id, loss)
	}
	if err == nil && !end.GetHandedOver() && !end.GetSourceMissing() {
		r.reportLostResults(ctx, ws, l)
	}
	if from := ws.GetRestore(); err == nil && from.GetForkOf() != "" && r.Store.Read().Workspace(id).GetRestore() == nil {
		r.releaseFork(ctx, id, from.GetRunner())
	}
	return err
}

// adopt has the new runner restore the directory. A visit begins only if that loses nothing.
// The return to the home must not fail for that reason, so the agent is notified instead.
func (r *Restorer) adopt(ctx context.Context, ws *raftlogv1.Workspace, to *links.Link, req *skerryv1.AdoptWorkspaceRequest, handedOver bool) (*skerryv1.AdoptWorkspaceResponse, error) {
	req.Visit = handedOver && ws.GetRestore().GetVisit()
	req.Exact = req.GetVisit() && ws.GetVisitHome() != ""
	res, err := to.Transfers.AdoptWorkspace(ctx, connect.NewRequest(req))
	if err != nil {
		return nil, &stepError{to.Name, err}
	}
	if lacks := res.Msg.GetNotRestored(); lacks != "" {
		err = r.reportNotStored(ctx, ws, cmp.Or(req.GetSource().GetRunner(), to.Name), "it has lost "+lacks)
	}
	return res.Msg, err
}

// fromHandover has the old runner stop its writers and offer its final state. It
// returns nil if that runner cannot supply it.
func (r *Restorer) fromHandover(ctx context.Context, ws *raftlogv1.Workspace, to *links.Link) (*skerryv1.AdoptWorkspaceRequest, error) {
	b := routing.HandoverBranch(r.Store.Read(), ws)
	if b == nil || !to.Checked.Load() {
		return nil, nil
	}
	old := r.Links.Get(b.GetRunner())
	if old == nil {
		return nil, rpcerr.Unreachable(b.GetRunner())
	}
	offered, source, err := r.Replicator.offer(ctx, old, to.Name, &skerryv1.OfferReplicaRequest{Workspace: ws.GetId(), Agent: ws.GetAgent(), Epoch: b.GetEpoch(), Bundle: true, Final: true})
	// Damage waits for its repair: the replica may lack the last commits.
	if code := connect.CodeOf(err); connect.IsWireError(err) && code != connect.CodeUnavailable && code != connect.CodeDataLoss {
		r.Logger.WarnContext(ctx, "handover failed; using the replica", "workspace", ws.GetId(), "error", err)
		return nil, nil
	}
	if err == nil {
		err = r.reportNotStored(ctx, ws, old.Name, offered.GetNotStored())
	}
	return adoption(offered.GetHead(), offered, source), err
}

var errSourceMissing = errors.New("the copy to restore from no longer exists")

func (r *Restorer) fromReplica(ctx context.Context, ws *raftlogv1.Workspace, to *links.Link) (*skerryv1.AdoptWorkspaceRequest, error) {
	view, from := r.Store.Read(), ws.GetRestore()
	holder := r.Links.Get(from.GetRunner())
	whole := movesBundles(view, holder, to)
	switch {
	case from.GetRunner() == "":
		return adoption(from, nil, nil), nil
	case view.Runner(from.GetRunner()) == nil:
		return nil, errSourceMissing
	case holder == nil:
		return nil, rpcerr.Unreachable(from.GetRunner())
	case from.GetForkOf() != "":
		return r.fromFork(ctx, ws, holder, to)
	case !whole && (holder == to || from.GetSeq() == 0):
		return adoption(from, nil, nil), nil
	}
	offered, source, err := r.Replicator.offer(ctx, holder, to.Name, &skerryv1.OfferReplicaRequest{Workspace: ws.GetId(), Tree: from.GetDigest(), Commit: from.GetCommit(), Replica: true, Bundle: whole})
	if connect.CodeOf(err) == connect.CodeNotFound {
		err = errSourceMissing
	}
	return adoption(from, offered, source), err
}

func adoption(at snapshotRecord, offered *skerryv1.OfferReplicaResponse, source *skerryv1.PullSource) *skerryv1.AdoptWorkspaceRequest {
	return &skerryv1.AdoptWorkspaceRequest{Tree: at.GetDigest(), Commit: at.GetCommit(), Seq: at.GetSeq(), Bundle: offered.GetBundle(), Source: source}
}
