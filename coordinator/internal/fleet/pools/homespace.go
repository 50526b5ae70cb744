package pools

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// admitAtHome applies the home's protection of its disk to a command that is about to start on the runner to.
// It returns the runner that gets the command, or an error for which lacksRoom is true if none may.
//
// The home can measure an agent's use only while it has the workspace. So an idle workspace returns first if space is short there.
// A command that removes files is never refused.
func (v *visitor) admitAtHome(ctx context.Context, ws *raftlogv1.Workspace, s *stay, e *entry, to string) (string, error) {
	home := state.HomeOf(ws)
	v.queue.mu.Lock()
	mayLeave := v.anchor(ws, s) == ""
	cleansAtHome := e.GetCleanup() && e.choices != nil && e.choices.home
	v.queue.mu.Unlock()

	short, err := v.checkHomeSpace(ctx, ws)
	if short { // the estimate is lower once the home has all snapshots
		if err = v.workspaces.CopyAhead(ctx, ws, home); err != nil && !lacksRoom(err) {
			return to, nil // the visit's end repeats the copy, and reports its failure
		}
	}
	if short && err == nil {
		short, err = v.checkHomeSpace(ctx, v.store.Read().Workspace(ws.GetId()))
	}
	if short && err == nil && mayLeave {
		err = v.move(ctx, ws, s, home)
		ws = v.store.Read().Workspace(ws.GetId())
		if err == nil {
			_, err = v.checkHomeSpace(ctx, ws)
		}
	}
	switch {
	case !lacksRoom(err) || !e.GetCleanup():
		return to, err
	case cleansAtHome && ws.GetRunner() == home:
		return home, nil
	}
	return to, nil
}

// checkHomeSpace returns the home's refusal if the workspace is there. Otherwise it reports whether the home might refuse.
func (v *visitor) checkHomeSpace(ctx context.Context, ws *raftlogv1.Workspace) (short bool, err error) {
	home := v.links.Get(state.HomeOf(ws))
	if home == nil {
		return false, rpcerr.Unreachable(state.HomeOf(ws))
	}
	req := &skerryv1.CheckHomeSpaceRequest{Agent: ws.GetAgent(), Away: ws.GetVisitHome() != ""}
	if req.GetAway() {
		req.ExpectedBytes = v.expectedAtHome(ctx, ws)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*links.AskTimeout) // the home may wait for a measurement
	defer cancel()
	res, err := home.HomeSpace.CheckHomeSpace(ctx, connect.NewRequest(req))
	switch {
	case connect.CodeOf(err) == connect.CodeUnimplemented: // a runner of 0.7
		return false, nil
	case err != nil:
		return false, err
	}
	return res.Msg.GetShort(), nil
}

// expectedAtHome estimates what the next command's snapshot adds to a visitor's home, with the earlier ones that have not arrived.
// Each adds at most the workspace's size.
func (v *visitor) expectedAtHome(ctx context.Context, ws *raftlogv1.Workspace) uint64 {
	seq, size := ws.GetHead().GetSeq(), ws.GetHead().GetBytes()
	if live := v.dispatcher.router.LiveWorkspace(ctx, ws, links.AskTimeout); live != nil { // the recorded head may be a few commands old
		seq, size = live.GetHead().GetSeq(), live.GetHead().GetBytes()
	}
	arrived := copyOn(v.store.Read(), ws, ws.GetVisitHome()).GetSeq()
	if replica := ws.GetReplica(); replica.GetRunner() == ws.GetVisitHome() {
		arrived = max(arrived, replica.GetSeq())
	}
	return size * (1 + seq - min(arrived, seq))
}

func lacksRoom(err error) bool { return problem.Of(err).GetReason() == problem.LimitExceeded }
