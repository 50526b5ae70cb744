package routing

import (
	"context"

	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// usableAtHome returns the id of an environment if the home of the caller's visiting workspace has its current revision,
// or else "". named is the runner that the call names. It leaves the gate again, so that the visit can end.
func (c environmentRouter) usableAtHome(ctx context.Context, field, text, named, home string) (string, error) {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	id, err := c.usedEnvironmentID(ctx, field, text, Request{runner: named, field: "runner"})
	if err != nil || id == "" {
		return "", err
	}
	now, err := c.routeByID(ctx, ids.Environment, field, id)
	if err != nil || now.Link.Name == home {
		return id, err
	}
	if now.Workspace.GetVisitHome() != home {
		return "", nil
	}
	// The home keeps the environments that have left with the workspace, as they were then.
	left, err := c.Router.reachRunner(ctx, home)
	if err != nil {
		return "", err
	}
	if head := headOn(ctx, left, id); head == "" || head != headOn(ctx, now, id) {
		return "", nil
	}
	return id, nil
}

// headOn returns an environment's current revision on a runner, or "" if that is unknown.
func headOn(ctx context.Context, at Target, id string) string {
	res, _ := Forward(ctx, at, &skerryv1.ListRevisionsRequest{EnvironmentId: id}, at.Link.Environments.ListRevisions, Reads)
	return msgOf(res).GetEnvironment().GetHead()
}
