package replication

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// A move that accepts loss waits so long for the last commits to be copied.
	lastReplicaTimeout = time.Minute
	// handoverWait is how long a move waits for the new runner before it returns.
	handoverWait = 20 * time.Second
)

// Mover reassigns workspaces, and checks and fences the copies on runners.
type Mover struct {
	Store         statestore.Store
	Links         links.Directory
	Placer        placer
	Replicator    *Replicator
	Router        router
	Logger        *slog.Logger
	ReassignAfter time.Duration
	// choosing is held while a restore from a backup chooses a runner and counts the move.
	choosing sync.Mutex
}

// ReassignWorkspace implements Coordinator.ReassignWorkspace.
func (m *Mover) ReassignWorkspace(ctx context.Context, id, to string, acceptLoss bool) (*raftlogv1.Workspace, *raftlogv1.Branch, error) {
	before := m.Store.Read().Workspace(id)
	if before == nil {
		return nil, nil, problem.Missing("workspace", "no such workspace")
	}
	ws, err := m.latest(ctx, before)
	if recovered := before.GetLost() && !ws.GetLost(); err != nil || recovered && (to == "" || to == ws.GetRunner()) {
		return ws, nil, err
	}
	if acceptLoss {
		var done bool
		if ws, done, err = m.salvageInPlace(ctx, ws, to); done || err != nil {
			return ws, nil, err
		}
	} else if err := leftBehind(ws); err != nil {
		return nil, nil, err
	}
	home, err := m.newHome(ws, to)
	if err != nil {
		return nil, nil, err
	}
	op := &raftlogv1.ReassignWorkspace{Workspace: id, Epoch: ws.GetEpoch(), To: home.Name, AcceptLoss: acceptLoss,
		BranchId: ids.New(ids.Branch, m.Store.Read().Runner(ws.GetRunner()).GetNumber(), m.Store.Now()).String()}
	if op.Handover, err = m.prepareMove(ctx, ws, home, acceptLoss); err != nil {
		return nil, nil, explainLoss(err)
	}
	answer, err := m.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_ReassignWorkspace{ReassignWorkspace: op}})
	if err != nil {
		return nil, nil, explainLoss(err)
	}
	m.countMove(ws.GetRunner(), home.Name)
	moved := answer.GetWorkspace()
	if acceptLoss {
		m.Replicator.acceptLoss(id, moved.GetEpoch())
	}
	level := slog.LevelWarn
	if moved.GetHome() != "" && op.GetHandover() {
		level = slog.LevelInfo // routine in a pool
	}
	m.Logger.Log(ctx, level, "workspace reassigned", "workspace", id, "from", ws.GetRunner(), "to", home.Name, "epoch", moved.GetEpoch())
	if op.GetHandover() {
		moved = m.Router.AwaitRestore(ctx, moved, handoverWait)
	}
	return moved, m.Store.Read().Branch(op.GetBranchId()), nil
}

func (m *Mover) countMove(from, to string) {
	if l := m.Links.Get(to); l != nil {
		l.Assigned.Add(1)
	}
	if l := m.Links.Get(from); l != nil {
		l.Assigned.Add(-1)
	}
}

// prepareMove copies a workspace that is still in use to its new runner, and makes
// room for it there. handover reports that the old runner can supply the rest.
func (m *Mover) prepareMove(ctx context.Context, ws *raftlogv1.Workspace, home *links.Link, acceptLoss bool) (handover bool, err error) {
	if dropsEnvironments(ws, home) && !acceptLoss {
		return false, problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "choose another runner, or set acceptLoss (--accept-loss) to move without them",
			"runner %q cannot take the workspace's environments: it has them disabled or needs an upgrade", home.Name)
	}
	failure := ""
	if old, err := m.Router.Reach(ws); err == nil {
		if err = m.copyAhead(ctx, ws, home.Name, acceptLoss); err != nil {
			m.Logger.WarnContext(ctx, "last commits not copied before a move", "workspace", ws.GetId(), "error", err)
			failure = "; copying them failed: " + err.Error()
		}
		m.Replicator.refreshDamage(ctx, old.Link)
		damage := m.Replicator.handoverDamage(old.Link.Name, ws.GetId())
		if damage != nil && !acceptLoss {
			return false, damagedSource(problem.StoreFailed, ws.GetId(), m.salvageRunner(ws, home), damage)
		}
		handover = (err == nil || damage != nil) && movesBundles(m.Store.Read(), old.Link, home)
	}
	if !handover && !acceptLoss {
		m.Replicator.refreshDamage(ctx, m.Links.Get(ws.GetReplica().GetRunner()))
		if damage := m.Replicator.sourceDamage(m.Store.Read().Workspace(ws.GetId())); damage != nil {
			return false, damagedSource(problem.ReplicaBehind, ws.GetId(), home.Name, damage)
		}
	}
	if lacks := state.MoveWouldLack(m.Store.Read().Workspace(ws.GetId())); lacks != "" && !handover && !acceptLoss {
		return false, rpcerr.Refusal(&raftlogv1.Failure{Reason: problem.ReplicaBehind, Field: "acceptLoss", Message: lacks + failure})
	}
	return handover, m.vacate(ctx, ws, home)
}

// salvageRunner is where an admin can move a damaged workspace. Only pools move to pilots.
func (m *Mover) salvageRunner(ws *raftlogv1.Workspace, home *links.Link) string {
	if m.Store.Read().Pilot(home.Name) != nil {
		return ws.GetRunner()
	}
	return home.Name
}

func (m *Mover) copyAhead(ctx context.Context, ws *raftlogv1.Workspace, to string, acceptLoss bool) error {
	if !state.Behind(ws) || m.Store.Read().Pilot(to) != nil { // a pilot never holds the replica
		return nil
	}
	if !acceptLoss {
		return m.Replicator.replicateTo(ctx, ws, to, true)
	}
	ctx, cancel := context.WithTimeout(ctx, lastReplicaTimeout)
	defer cancel()
	if m.Replicator.replicateTo(ctx, ws, to, true) == nil {
		return nil
	}
	return m.Replicator.replicateTo(ctx, ws, to, false) // a full disk can offer a tree, but not write a bundle
}

// latest asks the runner of a workspace, where it is linked, for the head, and
// records it: the replicated one may be a moment behind.
func (m *Mover) latest(ctx context.Context, ws *raftlogv1.Workspace) (*raftlogv1.Workspace, error) {
	if l := m.Links.Get(ws.GetRunner()); l != nil && ws.GetLoss() != nil {
		err := m.checkStore(ctx, l, []*skerryv1.ExpectedCopy{expect(skerryv1.CopyWorkspace, ws, ws.GetHead(), true)})
		return m.Store.Read().Workspace(ws.GetId()), err
	}
	live := m.Router.LiveWorkspace(ctx, ws, links.AskTimeout)
	if live == nil {
		return ws, nil
	}
	head := recordable(m.Store.Read(), live)
	if !newsworthy(ws, head) {
		return ws, nil
	}
	if _, err := m.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_UpdateHeads{UpdateHeads: &raftlogv1.UpdateHeads{
		Runner: ws.GetRunner(), Heads: []*raftlogv1.Head{head}}}}); err != nil {
		return nil, err
	}
	return m.Store.Read().Workspace(ws.GetId()), nil
}

func explainLoss(err error) error {
	var e *problem.Error
	if errors.As(err, &e) && e.Reason == problem.ReplicaBehind && e.Remedy == "" {
		e.Remedy = "bring the old runner back with its data, or set acceptLoss (--accept-loss)"
	}
	return err
}

// MoveWorkspaces is a leader's task: it tells old runners what went on elsewhere,
// and moves the workspaces of lost ones.
func (m *Mover) MoveWorkspaces(ctx context.Context) {
	down := absences{}
	for {
		changed := m.Store.ChangedIn(state.Fleet)
		away := m.Store.Read().RunnersWithBranches()
		for _, l := range m.Links.All() {
			if !away[l.Name] {
				continue
			}
			if err := m.FenceRunner(ctx, l); err != nil && ctx.Err() == nil {
				m.Logger.WarnContext(ctx, "workspaces not fenced", "runner", l.Name, "error", err)
			}
		}
		m.reassignLost(ctx, down, m.Store.Now())
		if !task.WaitChange(ctx, changed) {
			return
		}
	}
}

// FenceRunner tells a runner which workspaces went on elsewhere, and records
// what it has of them.
func (m *Mover) FenceRunner(ctx context.Context, l *links.Link) error {
	req := &skerryv1.FenceWorkspacesRequest{}
	var told []string
	for _, b := range m.Store.Read().BranchesOfRunner(l.Name) {
		if _, done := l.Fenced.Load(b.GetId()); !done {
			req.Fences = append(req.Fences, &skerryv1.Fence{Workspace: b.GetWorkspace(), Epoch: b.GetFence()})
			told = append(told, b.GetId())
		}
	}
	if len(req.GetFences()) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, links.AttachTimeout)
	defer cancel()
	res, err := l.Transfers.FenceWorkspaces(ctx, connect.NewRequest(req))
	if err != nil {
		return err
	}
	for _, id := range told {
		l.Fenced.Store(id, true)
	}
	update := &raftlogv1.UpdateBranches{Runner: l.Name}
	for _, ws := range res.Msg.GetWorkspaces() {
		update.Heads = append(update.Heads, recordable(m.Store.Read(), ws))
	}
	if len(update.GetHeads()) == 0 { // it never had any of them
		return nil
	}
	_, err = m.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_UpdateBranches{UpdateBranches: update}})
	return err
}

// reassignLost moves the workspaces of runners that have been down for too long,
// where the operator wants that and there is a replica. Commits after it come
// back as a branch, should the runner.
func (m *Mover) reassignLost(ctx context.Context, down absences, now time.Time) {
	after := m.ReassignAfter
	if after <= 0 {
		return
	}
	view := m.Store.Read()
	for _, r := range view.Runners() {
		if r.GetState() != skerryv1.RunnerDown || m.Links.Get(r.GetName()) != nil || down.of(r, now) < after {
			continue
		}
		for _, ws := range view.WorkspacesOfRunner(r.GetName()) {
			if ws.GetReplica() == nil {
				continue
			}
			if _, _, err := m.ReassignWorkspace(ctx, ws.GetId(), "", true); err != nil && ctx.Err() == nil {
				m.Logger.WarnContext(ctx, "workspace of a lost runner not moved", "workspace", ws.GetId(), "runner", r.GetName(), "error", err)
			}
		}
	}
}

// absences remembers since when this leader has seen runners down, by the
// monotonic clock: by the time of day a runner that went down before the clock was
// set back would be away for too short a time.
type absences map[string]absence

type absence struct {
	changed time.Time // as the state has it
	seen    time.Time
}

// of gives how long a runner has been down: the longer of what the state and
// this leader know.
func (a absences) of(r *raftlogv1.Runner, now time.Time) time.Duration {
	changed := r.GetChanged().AsTime()
	known, ok := a[r.GetName()]
	if !ok || !known.changed.Equal(changed) {
		known = absence{changed, time.Now()}
		a[r.GetName()] = known
	}
	return max(now.Sub(changed), time.Since(known.seen))
}
