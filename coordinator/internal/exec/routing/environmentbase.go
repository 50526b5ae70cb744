package routing

import (
	"context"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/base/starter"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// asksForStarter reports whether a request only has a runner build a starter base.
func asksForStarter(req *skerryv1.CreateEnvironmentRequest) bool {
	bare := &skerryv1.CreateEnvironmentRequest{Name: req.GetName(), Runner: req.GetRunner(), Shared: req.GetShared(),
		IdempotencyKey: req.GetIdempotencyKey(), WaitMs: req.WaitMs}
	return starter.Is(req.GetName()) && proto.Equal(req, bare)
}

// starterBuilder returns the target that builds the starter bases for the workspace of to. During a visit, that is its home.
func (c environmentRouter) starterBuilder(to Target) (Target, error) {
	home := to.Workspace.GetVisitHome()
	if home == "" {
		return to, nil
	}
	return c.Router.Reach(&raftlogv1.Workspace{Agent: to.Workspace.GetAgent(), Runner: home})
}

// bindToBase keeps a command on the runner of its environment, if that does not move with the workspace.
func (c environmentRouter) bindToBase(ctx context.Context, ws *raftlogv1.Workspace, id string, need *skerryv1.Held) error {
	runner, name, err := c.baseOf(ctx, ws, id)
	need.Runner = runner
	if runner != "" {
		need.SharedEnvironment = name
		need.RunnerReason = "it uses that runner's shared environment " + name
		if name == id {
			need.RunnerReason = "it uses another agent's environment there"
		}
	}
	return err
}
