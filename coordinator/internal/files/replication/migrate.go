package replication

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	migrationsAtOnce = 8
	migrationRetry   = 2 * time.Second
	maxObstacles     = 50
)

type artifacts interface {
	CopyTo(ctx context.Context, v *raftlogv1.ArtifactVersion, runner string) error
}

// Migrator moves the data of draining runners. What remains follows from the state,
// so a new leader continues without a record of its own.
type Migrator struct {
	Mover     *Mover
	Restorer  *Restorer
	Gate      *routing.Gate
	Artifacts artifacts
	Instances instanceMover
	Names     imageIndex
	Images    imageCopier
	// Holdings returns what only a runner had when it last reported, or nil.
	Holdings func(runner string) *raftlogv1.Holdings
	// NeedsHome reports whether a workspace has a waiting command that only its home could run.
	NeedsHome func(*raftlogv1.Workspace) bool

	mu   sync.Mutex
	jobs map[string]*migration // by drain id
}

// migration is one drain's work in flight on this leader. Instances and images do not wait
// behind busy workspaces.
type migration struct {
	workspaces, instances attempts
	rounds                rounds
}

// attempts runs moves, and remembers how they ended.
type attempts struct {
	pool task.Pool
	// failures has the last failure of each item.
	failures sync.Map
}

// pendingMove is something that a draining runner still has.
type pendingMove struct {
	id      string
	attempt func() error
}

type failure struct {
	err error
	// round is the one in which the attempt began.
	round round
	ended time.Time
}

// finalIn reports whether there will be no other attempt.
func (f failure) finalIn(now round) bool {
	return f.err != nil && now.last && f.round == now
}

// Retain forgets finished drains. With nil, it waits for all jobs and forgets everything.
func (m *Migrator) Retain(draining map[string]bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, job := range m.jobs {
		if draining == nil {
			job.workspaces.pool.Wait()
			job.instances.pool.Wait()
		}
		if !draining[id] && job.workspaces.pool.Idle() && job.instances.pool.Idle() {
			delete(m.jobs, id)
		}
	}
}

func (m *Migrator) jobOf(r *raftlogv1.Runner) *migration {
	m.mu.Lock()
	defer m.mu.Unlock()
	id := r.GetDrain().GetId()
	if m.jobs == nil {
		m.jobs = map[string]*migration{}
	}
	if m.jobs[id] == nil {
		m.jobs[id] = &migration{
			workspaces: attempts{pool: task.Pool{Size: migrationsAtOnce, Retry: migrationRetry}},
			instances:  attempts{pool: task.Pool{Size: migrationsAtOnce, Retry: migrationRetry}},
		}
	}
	return m.jobs[id]
}

// Advance starts the moves that a draining runner still needs, and returns its
// progress. It ends when nothing is left, or all that is left has failed after the deadline.
func (m *Migrator) Advance(ctx context.Context, r *raftlogv1.Runner, past bool) *raftlogv1.Migration {
	view, job := m.Mover.Store.Read(), m.jobOf(r)
	// After a leader change, no failure is final until the runners have reconnected.
	past = past && !slices.ContainsFunc(view.Runners(), func(r *raftlogv1.Runner) bool {
		return r.GetState() == skerryv1.RunnerUp && m.Mover.Links.Get(r.GetName()) == nil
	})
	now := job.rounds.current(view.Runners(), m.Mover.Links, r.GetDrain(), m.Mover.Store.Now(), past)
	last := r.GetDrain().GetMigration()
	out := &raftlogv1.Migration{To: last.GetTo(), Workspaces: last.GetWorkspaces(), Ended: true}
	var moves []pendingMove
	for _, ws := range view.WorkspacesOfRunner(r.GetName()) {
		if !ws.GetLost() {
			out.WorkspacesLeft++
			moves = append(moves, pendingMove{ws.GetId(), func() error { return m.moveWorkspace(ctx, r, ws.GetId(), past) }})
		}
	}
	for _, ws := range view.Visitors() {
		if ws.GetVisitHome() == r.GetName() {
			out.WorkspacesLeft++
			moves = append(moves, pendingMove{ws.GetId(), func() error { return m.moveHome(ctx, r, ws, past) }})
		}
	}
	for _, ws := range view.Restoring() {
		if view.Branch(ws.GetHandover()).GetRunner() == r.GetName() || ws.GetRestore().GetRunner() == r.GetName() {
			out.WorkspacesLeft++
			out.Ended = m.giveUpRestore(out, r, ws, now.last) && out.GetEnded()
		}
	}
	for _, v := range view.ArtifactsAt(r.GetName()) {
		if !m.keptElsewhere(view, v, r.GetName()) {
			out.ArtifactsLeft++
			moves = append(moves, pendingMove{v.GetId(), func() error { return m.copyArtifact(ctx, r, v) }})
		}
	}
	job.workspaces.tryAll(out, moves, now)
	now.last = now.last && out.GetEnded() // an instance may wait for its workspace
	m.advanceInstances(ctx, out, r, now)
	return out
}

func (j *attempts) last(id string) failure {
	known, _ := j.failures.Load(id)
	last, _ := known.(failure)
	return last
}

// tryAll reports the last failures in out, and starts an attempt for each move whose last one was not
// final. It begins with those that have waited longest, so that moves that keep failing starve no others.
func (j *attempts) tryAll(out *raftlogv1.Migration, moves []pendingMove, now round) {
	ended := map[string]time.Time{}
	for _, move := range moves {
		last := j.last(move.id)
		ended[move.id] = last.ended
		if last.err != nil {
			report(out, move.id, last.err)
		}
		out.Ended = out.GetEnded() && last.finalIn(now)
	}
	slices.SortStableFunc(moves, func(a, b pendingMove) int { return ended[a.id].Compare(ended[b.id]) })
	for _, move := range moves {
		if j.last(move.id).finalIn(now) {
			continue
		}
		j.pool.Go(move.id, func() error {
			err := move.attempt()
			j.failures.Store(move.id, failure{err: err, round: now, ended: time.Now()})
			return err
		})
	}
}

func report(out *raftlogv1.Migration, id string, err error) {
	if len(out.GetObstacles()) == maxObstacles {
		return
	}
	o := obstacleOf(err)
	o.Id = id
	out.Obstacles = append(out.Obstacles, o)
}

func obstacleOf(err error) *raftlogv1.Obstacle {
	o := &raftlogv1.Obstacle{Reason: problem.Internal, Message: err.Error(), Remedy: "see the logs of the coordinator and the runners"}
	if p := problem.Of(err); p != nil {
		o.Reason, o.Remedy = p.GetReason(), p.GetRemedy()
	}
	if wire, ok := errors.AsType[*connect.Error](err); ok {
		o.Message = strings.TrimSuffix(wire.Message(), "; "+o.Remedy)
	}
	var typed *problem.Error
	if errors.As(err, &typed) {
		o.Reason, o.Message, o.Remedy = typed.Reason, typed.Message, typed.Remedy
	}
	o.Reason, o.Message, o.Remedy = input.Clip(o.Reason, input.MaxLabelText), input.Clip(o.Message, input.MaxDetail), input.Clip(o.Remedy, input.MaxDetail)
	return o
}

// giveUpRestore reports whether the drain should end without a restore that needs its runner.
func (m *Migrator) giveUpRestore(out *raftlogv1.Migration, r *raftlogv1.Runner, ws *raftlogv1.Workspace, past bool) bool {
	const grace = time.Hour
	late := m.Mover.Store.Now().Sub(r.GetDrain().GetDeadline().AsTime())
	if !past || m.Mover.Router.Restorable(ws) && late < grace {
		return false
	}
	report(out, ws.GetId(), routing.Usable(ws))
	return true
}

// keptElsewhere reports whether a runner that is not leaving has an intact copy.
func (m *Migrator) keptElsewhere(view state.Reader, v *raftlogv1.ArtifactVersion, runner string) bool {
	for _, name := range v.GetCopies() {
		if other := view.Runner(name); name != runner && other != nil && other.GetDrain() == nil && m.Mover.Replicator.Damage.Of(name, skerryv1.CopyArtifact, v.GetId()) == nil {
			return true
		}
	}
	return false
}

func (m *Migrator) copyArtifact(ctx context.Context, from *raftlogv1.Runner, v *raftlogv1.ArtifactVersion) error {
	to, err := m.destination(from, &raftlogv1.Workspace{Agent: v.GetAgent()}, func(runner string) bool { return !state.HasCopy(v, runner) })
	if err != nil {
		return err
	}
	return m.Artifacts.CopyTo(ctx, v, to)
}

// moveWorkspace copies a workspace while it is in use, and hands it over when it is idle.
func (m *Migrator) moveWorkspace(ctx context.Context, from *raftlogv1.Runner, id string, past bool) error {
	ws, l := m.Mover.Store.Read().Workspace(id), m.Mover.Links.Get(from.GetName())
	if ws.GetRestore().GetVisit() { // it arrives in a moment, and after the deadline a failure is final
		ws = m.Mover.Router.AwaitRestore(ctx, ws, handoverWait)
	}
	switch {
	case ws.GetRunner() != from.GetName():
		return nil
	case l == nil:
		return rpcerr.Unreachable(from.GetName())
	case ws.GetRestore() != nil:
		return routing.Usable(ws)
	case ws.GetHead().GetState() == skerryv1.WorkspaceNeedsRepair:
		return leftBehind(ws)
	case ws.GetVisitHome() != "":
		return m.recall(ctx, from, ws, past)
	}
	to, err := m.workspaceDestination(from, ws)
	if err != nil {
		return err
	}
	if d := m.Mover.Replicator.handoverDamage(from.GetName(), id); d != nil {
		return damagedSource(problem.StoreFailed, id, to, d)
	}
	if state.Behind(ws) || ws.GetReplica() != nil && ws.GetReplica().GetRunner() != to {
		if err := m.Mover.Replicator.replicateTo(ctx, ws, to, true); err != nil {
			return err
		}
	}
	if err := m.checkWaiting(from, ws, past); err != nil { // the gate would keep them from starting
		return err
	}
	release, err := m.quiesce(ctx, l, ws, past && !from.GetDrain().GetLeaveRunning())
	if err != nil {
		return err
	}
	defer release()
	if err := m.checkWaiting(from, ws, past); err != nil {
		return err
	}
	view := m.Mover.Store.Read()
	if view.Runner(from.GetName()).GetDrain().GetId() != from.GetDrain().GetId() || view.Workspace(id).GetEpoch() != ws.GetEpoch() {
		return nil // the drain was ended or replaced, or an admin moved the workspace
	}
	_, _, err = m.Mover.ReassignWorkspace(ctx, id, to, false)
	return err
}

// checkWaiting returns an error if a workspace has queued commands that could not follow it, and that the drain does not cancel yet.
func (m *Migrator) checkWaiting(drained *raftlogv1.Runner, ws *raftlogv1.Workspace, past bool) error {
	cancels := past && !drained.GetDrain().GetLeaveRunning()
	if cancels || !m.NeedsHome(ws) {
		return nil
	}
	return inUse("queued commands that only runner " + drained.GetName() + " can run")
}

// moveHome gives a visiting workspace another home than the drained runner, and interrupts nothing.
// If the visited runner cannot be that home, the workspace must return first.
func (m *Migrator) moveHome(ctx context.Context, drained *raftlogv1.Runner, ws *raftlogv1.Workspace, past bool) error {
	ws = m.Mover.Router.AwaitRestore(ctx, ws, handoverWait)
	err := routing.Usable(ws)
	if err == nil {
		err = m.endVisit(ctx, drained, ws, past)
	}
	// A workspace that has moved meanwhile is no obstacle. The drain's next round finds it where it is now.
	if m.Mover.Store.Read().Workspace(ws.GetId()).GetEpoch() != ws.GetEpoch() || ws.GetVisitHome() == "" {
		return nil
	}
	return err
}

// endVisit lets a workspace settle on the runner that it visits, if the drain allows that destination.
func (m *Migrator) endVisit(ctx context.Context, drained *raftlogv1.Runner, ws *raftlogv1.Workspace, past bool) error {
	if err := m.checkWaiting(drained, ws, past); err != nil {
		return err
	}
	view, allowed := m.Mover.Store.Read(), m.tokensAllow(drained, ws.GetAgent())
	settle := &raftlogv1.Command{Op: &raftlogv1.Command_ReassignWorkspace{ReassignWorkspace: &raftlogv1.ReassignWorkspace{
		Workspace: ws.GetId(), Epoch: ws.GetEpoch(), To: ws.GetRunner(), Settle: true}}}
	_, unsuitable := m.destination(drained, ws, func(runner string) bool { return runner == ws.GetRunner() && allowed(runner) })
	if unsuitable == nil && view.ActiveVersion() >= state.CommandVersion(settle) {
		_, err := m.Mover.Store.Apply(ctx, settle)
		return err
	}
	if m.Mover.Links.Open(drained.GetName()) == nil { // its files can be used where it is, but not on the way there
		return rpcerr.Unreachable(drained.GetName())
	}
	if past { // this attempt is the last, so an idle workspace must return now
		if err := m.Visit(ctx, ws, drained.GetName()); problem.Of(err).GetReason() != problem.WorkspaceBusy {
			return err
		}
	}
	return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "repeat the drain when its commands have ended",
		"it is in use on a visit to runner %s", ws.GetRunner()).Retry()
}

// recall reports that a drain of a visited runner waits for a visit, which ends by itself when the workspace is idle.
// After the deadline, it cancels the workspace's executions and brings it home.
func (m *Migrator) recall(ctx context.Context, drained *raftlogv1.Runner, ws *raftlogv1.Workspace, past bool) error {
	l := m.Mover.Links.Get(ws.GetRunner())
	if !past || l == nil {
		return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "wait for its commands to end, or cancel them",
			"it is on a visit to runner %s", ws.GetRunner()).Retry()
	}
	if !drained.GetDrain().GetLeaveRunning() {
		if err := m.cancelWork(ctx, l, ws); err != nil {
			return err
		}
	}
	if now := m.Mover.Store.Read().Workspace(ws.GetId()); now.GetVisitHome() == "" {
		return nil
	}
	if m.Mover.Links.Open(ws.GetVisitHome()) == nil { // its files can be used where it is, but not on the way there
		return rpcerr.Unreachable(ws.GetVisitHome())
	}
	return m.Visit(ctx, ws, ws.GetVisitHome())
}

func askIdle(ctx context.Context, l *links.Link, agent, workspace string, wait time.Duration) (*skerryv1.AwaitAgentIdleResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, wait+links.AskTimeout)
	defer cancel()
	res, err := l.Reclaim.AwaitAgentIdle(ctx, connect.NewRequest(&skerryv1.AwaitAgentIdleRequest{Agent: agent, Workspace: workspace, WaitMs: uint32(wait.Milliseconds())}))
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return nil, routing.TooOld(l, "migrate", "migration")
	}
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}
