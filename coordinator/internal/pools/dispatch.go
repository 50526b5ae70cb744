package pools

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/auth"
	"skerry.internal/coordinator/internal/input"
	"skerry.internal/coordinator/internal/links"
	"skerry.internal/coordinator/internal/routing"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// send starts e on its workspace's pilot. The storage runner records that pilot first,
// so that no other gets the request unless this one certainly has not (I3).
func (m *Manager) send(ctx context.Context, e *entry, ws *raftlogv1.Workspace) error {
	storage, err := m.open(ctx, e.storage)
	if err != nil || e.GetId() == "" || !m.take(e, waiting) {
		return err
	}
	req, err := assign(ctx, storage, e, ws.GetRunner())
	if err != nil {
		m.release(e, unverified, ws.GetRunner())
		return err
	}
	switch err = m.sendAsAgent(ctx, e, ws, req); {
	case err == nil:
		m.release(e, sent, ws.GetRunner())
		return nil
	case refused(err):
		if err = m.refuse(ctx, e, changing, err); err == nil {
			return nil
		}
	}
	m.release(e, unverified, ws.GetRunner())
	return err
}

func (m *Manager) sendAsAgent(ctx context.Context, e *entry, ws *raftlogv1.Workspace, req *skerryv1.HeldRequest) error {
	view := m.Store.Read()
	if !auth.Valid(view.Token(e.GetTokenId()), m.Store.Now()) {
		return auth.Unauthenticated("the token was revoked or has expired")
	}
	ctx, done := context.WithCancel(auth.WithIdentity(ctx, auth.IdentityOf(view, view.Token(e.GetTokenId()), e.GetDelegated())))
	defer done()
	procedure, message := rpc.NPUServiceSubmitJobProcedure, any(req.GetJob())
	if req.GetShell() != nil {
		procedure, message = rpc.ExecutionServiceRunShellProcedure, req.GetShell()
	} else if req.GetCommand() != nil {
		procedure, message = rpc.ExecutionServiceRunCommandProcedure, req.GetCommand()
	}
	if refusal := m.CheckQuota(ctx, procedure, message); refusal != nil {
		return refusal
	}
	return m.Router.SendHeld(ctx, ws, e.GetId(), req)
}

// refused reports whether an error says that the request did not start and never will.
func refused(err error) bool {
	p := problem.Of(err)
	if p == nil {
		return false
	}
	switch p.GetReason() {
	case problem.OutcomeUnknown, problem.Internal, problem.Fenced, problem.RunnerUnreachable, problem.ShuttingDown, problem.AllocationEnded,
		problem.WorkspaceMoving, problem.WaitingForPilot, problem.RunnerDraining:
		return false
	}
	return true
}

func assign(ctx context.Context, storage *links.Link, e *entry, pilot string) (*skerryv1.HeldRequest, error) {
	res, err := storage.Held.AssignHeld(ctx, connect.NewRequest(&skerryv1.AssignHeldRequest{ExecutionId: e.GetId(), Pilot: pilot}))
	if err != nil {
		return nil, err
	}
	return res.Msg.GetRequest(), nil
}

// verify asks a pilot whether it has e. If not, e waits again.
func (m *Manager) verify(ctx context.Context, e *entry, pilot *links.Link) error {
	storage, err := m.open(ctx, e.storage)
	if err != nil || !m.take(e, unverified) {
		return err
	}
	_, err = pilot.Control.FindExecution(ctx, connect.NewRequest(&skerryv1.FindExecutionRequest{ExecutionId: e.GetId()}))
	if err == nil {
		m.release(e, sent, pilot.Name)
		return nil
	}
	if connect.CodeOf(err) == connect.CodeNotFound {
		switch _, err = assign(ctx, storage, e, ""); {
		case err == nil:
			m.release(e, waiting, "")
			return nil
		case connect.CodeOf(err) == connect.CodeNotFound:
			m.update(func() { m.close(e) })
			return nil
		}
	}
	m.release(e, unverified, pilot.Name)
	return err
}

// refuse ends a request that cannot start. A submitter that still waits gets the error,
// and no execution remains.
func (m *Manager) refuse(ctx context.Context, e *entry, from phase, why error) error {
	verdict := &skerryv1.Verdict{Kind: skerryv1.VerdictStartFailed, Reason: problem.Of(why).GetReason(), Detail: describeError(why)}
	m.mu.Lock()
	if e.attended && e.phase == from {
		e.refusal, verdict = why, nil
	}
	m.mu.Unlock()
	ended, err := m.end(ctx, e, from, skerryv1.StateFailed, verdict)
	if !ended {
		m.update(func() { e.refusal = nil })
	}
	return err
}

// describeError returns what an agent may see of an error.
func describeError(err error) string {
	var wire *connect.Error
	errors.As(problem.Connect(err), &wire)
	return input.Clip(wire.Message(), input.MaxDetail)
}

// moveFor brings the workspace of e to a pilot. It always comes from its storage runner,
// which so has everything that the pilot starts with.
func (m *Manager) moveFor(ctx context.Context, e *entry, pilot string) error {
	ws := m.Store.Read().Workspace(e.GetWorkspace())
	if state.OnPilot(ws) {
		if err := m.Mover.MoveIdle(ctx, ws, m.homeOf(ws), false); err != nil {
			return err
		}
		ws = m.Store.Read().Workspace(e.GetWorkspace())
	}
	if err := routing.Usable(ws); err != nil || ws == nil {
		return err
	}
	if err := m.dropBranchesOf(ctx, ws.GetId()); err != nil {
		return err
	}
	err := m.Mover.MoveIdle(ctx, ws, pilot, false)
	if problem.Of(err).GetReason() == problem.Unsupported && e.GetId() != "" {
		return m.refuse(ctx, e, waiting, err)
	}
	return err
}

// homeOf returns a workspace's storage runner, or another if an admin has removed that.
func (m *Manager) homeOf(ws *raftlogv1.Workspace) string {
	if m.Store.Read().Runner(ws.GetHome()) == nil {
		return cmp.Or(m.ChooseStorage(ws.GetAgent(), nil), ws.GetHome())
	}
	return ws.GetHome()
}

// dropBranches removes what moves have left behind. It needs mu.
func (m *Manager) dropBranches(ctx context.Context, view state.Reader) {
	for _, name := range slices.Concat(slices.Collect(maps.Keys(m.loaded)), slices.Collect(maps.Keys(m.pilots))) {
		for _, b := range view.BranchesOfRunner(name) {
			if m.obsolete(view, b) {
				m.start(ctx, b.GetWorkspace(), func() error { return m.dropBranchesOf(ctx, b.GetWorkspace()) })
			}
		}
	}
}

// obsolete reports whether a branch can be erased now. The one on the storage runner
// stays while the workspace is away, because it is its first replica.
func (m *Manager) obsolete(view state.Reader, b *raftlogv1.Branch) bool {
	ws, pilot := view.Workspace(b.GetWorkspace()), view.Pilot(b.GetRunner())
	return routing.Usable(ws) == nil && b.GetDeletion() == "" && m.Links.Get(b.GetRunner()) != nil &&
		(pilot != nil && pilot.GetReason() == "" || b.GetRunner() == ws.GetHome() && b.GetRunner() == ws.GetRunner())
}

// dropBranchesOf runs as the workspace's job, so that no move returns to a runner that is erasing.
func (m *Manager) dropBranchesOf(ctx context.Context, workspace string) error {
	for _, b := range m.Store.Read().BranchesOfWorkspace(workspace) {
		l := m.Links.Get(b.GetRunner())
		if l == nil || !m.obsolete(m.Store.Read(), b) {
			continue
		}
		_, err := l.Reclaim.EraseWorkspace(ctx, connect.NewRequest(&skerryv1.EraseWorkspaceRequest{Workspace: workspace, Agent: b.GetAgent(), Epoch: b.GetEpoch(), KeepExecutions: true}))
		if err == nil {
			err = m.apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_DropBranch{DropBranch: &raftlogv1.Branch{Id: b.GetId()}}})
		}
		if err != nil {
			return err
		}
		l.Fenced.Delete(b.GetId())
	}
	return nil
}
