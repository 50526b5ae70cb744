package coordinator

import (
	"context"
	"fmt"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/files/replication"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// adopts is a runner that restores all that it is given, but what is of the agents refused.
type adopts struct {
	rpc.UnimplementedTransferControlServiceHandler
	refused map[string]bool
}

func (a adopts) AdoptWorkspace(_ context.Context, req *connect.Request[skerryv1.AdoptWorkspaceRequest]) (*connect.Response[skerryv1.AdoptWorkspaceResponse], error) {
	if a.refused[req.Msg.GetAgent()] {
		return nil, connect.NewError(connect.CodeUnavailable, context.DeadlineExceeded)
	}
	return connect.NewResponse(&skerryv1.AdoptWorkspaceResponse{Workspace: &skerryv1.Workspace{Id: req.Msg.GetWorkspace(), Epoch: req.Msg.GetEpoch(), State: skerryv1.WorkspaceReady}}), nil
}

// Workspaces that could not be restored held all places, for ever, so that no
// other workspace moved any more.
//
//skerry:test slow
func TestWorkspacesThatCannotBeRestoredHoldUpNoOthers(t *testing.T) {
	for name, away := range map[string]bool{"their runner is away": true, "their runner refuses them": false} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				k := start(t)
				old, stuck, good := newNamed("old"), newNamed("stuck"), newNamed("good")
				refused := map[string]bool{}
				for i := range 2 * replication.RestoresAtOnce {
					refused[fmt.Sprintf("a%02d", i)] = true
				}
				old.Transfers, stuck.Transfers, good.Transfers = adopts{}, adopts{refused: refused}, adopts{}
				k.run(old)
				stop := k.run(stuck)
				k.run(good)
				if away {
					stop()
					waittest.Until(k.t, "stuck away", func() bool { return k.links.Get("stuck") == nil })
				}
				for i := range 2 * replication.RestoresAtOnce {
					k.move(fmt.Sprintf("a%02d", i), "old", "stuck")
				}
				last := k.move("zoe", "old", "good")
				waittest.Until(k.t, "the last one restored", func() bool { return k.state.Read().Workspace(last).GetRestore() == nil })
			})
		})
	}
}

// move makes a workspace of a new agent and gives it to another runner.
func (k *cluster) move(agent, from, to string) string {
	k.t.Helper()
	k.token("agent", agent)
	id := ids.New(ids.Workspace, 1, time.Now()).String()
	for _, cmd := range []*raftlogv1.Command{
		{Op: &raftlogv1.Command_AssignWorkspace{AssignWorkspace: &raftlogv1.AssignWorkspace{Id: id, Agent: agent, Runner: from}}},
		{Op: &raftlogv1.Command_ReassignWorkspace{ReassignWorkspace: &raftlogv1.ReassignWorkspace{Workspace: id, Epoch: 1, To: to,
			BranchId: ids.New(ids.Branch, 1, time.Now()).String(), AcceptLoss: true}}},
	} {
		if _, err := k.node.Apply(k.t.Context(), cmd); err != nil {
			k.t.Fatal(err)
		}
	}
	return id
}
