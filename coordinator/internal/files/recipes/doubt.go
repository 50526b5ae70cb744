package recipes

import (
	"context"
	"fmt"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/internal/format/copycmd"
	"skerry.internal/proto/link"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/proto/wire"
)

const useChain = "; rerun it from its sources, or release the recipe and declare the file again"

// doubt says why equal bytes do not show that a rerun's command makes them, or returns "".
// It relies on nothing in the recipe, which an older runner may have made.
func (r *Reruns) doubt(ctx context.Context, id, path string, e *skerryv1.Execution) (string, error) {
	if copycmd.OnlyCopies(e.GetCommand()) {
		return "the command only moves or copies bytes that it was given, so this rerun confirms nothing" + useChain, nil
	}
	ctx, done, err := r.asChild(ctx, id, false)
	if err != nil {
		return "", err
	}
	defer done()
	to, err := r.executions.Router.RouteSelector(ctx, nil)
	if err != nil {
		return "", err
	}
	if !to.Link.TracesAuthors() {
		return fmt.Sprintf("runner %s is too old to check that the input did not already have these bytes; upgrade it, or choose another", to.Link.Name), nil
	}
	search := rpc.NewRerunControlServiceClient(to.Link.Conn, link.BaseURL, wire.ClientOptions()...).SearchInput
	res, err := routing.Forward(ctx, to, &skerryv1.SearchInputRequest{Agent: id, Workspace: to.Workspace.GetId(), Epoch: to.Workspace.GetEpoch(),
		ExecutionId: e.GetId(), Commit: e.GetSnapshot().GetCommit(), Path: path}, search, routing.Reads)
	switch {
	case err != nil:
		return "", err
	case res.Msg.GetExpired():
		return "the fork's history has expired, so it is not known whether the input already had these bytes; start another rerun", nil
	case res.Msg.GetHolder() != "":
		return fmt.Sprintf("the input already had these bytes in %s, so this rerun does not show that the command makes them; "+
			"rerun it from its sources, or release the recipe, run the command without that copy, and declare the file again", input.Clip(res.Msg.GetHolder(), maxList)), nil
	}
	return "", nil
}
