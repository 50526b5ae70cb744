package routing

import (
	"context"
	"errors"
	"path"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// errNoWorkspace is the cause of the error of a call that would need a new workspace, but creates none.
var errNoWorkspace = errors.New("no workspace on that runner")

// routeExisting is RouteSelector for a call that adds nothing to a workspace. It creates only an
// agent's first one. Any other would be empty, and would keep the agent's visits off its runner.
func (c *Router) routeExisting(ctx context.Context, sel *skerryv1.WorkspaceSelector) (Target, error) {
	id, view, name := auth.Caller(ctx), c.Store.Read(), sel.GetRunner()
	byRunner := sel.GetId() == "" && sel.GetBranch() == ""
	permanent := view.Runner(name) != nil && !view.PoolRunner(name)
	absent := view.WorkspaceNamed(id.Subject, name) == nil && usualRunner(view, id) != ""
	if !byRunner || !permanent || !absent || !id.Allows(name) {
		return c.RouteSelector(ctx, sel)
	}
	e := problem.Missing("workspace.runner", "you have no workspace on runner %q", name)
	e.Remedy = "omit the runner; your workspace has the files of its commands, wherever they ran"
	return Target{}, e.Because(errNoWorkspace)
}

// routeRead is routeExisting for a request that reads a workspace. A client that checks a path before
// it writes there needs the error that an empty workspace would give.
func (c *Router) routeRead(ctx context.Context, sel *skerryv1.WorkspaceSelector, req proto.Message) (Target, error) {
	if download, ok := req.(*skerryv1.DownloadFileRequest); ok && download.GetBeforeUpload() {
		return c.RouteSelector(ctx, sel)
	}
	to, err := c.routeExisting(ctx, sel)
	if _, hasPath := req.(interface{ GetPath() string }); hasPath && errors.Is(err, errNoWorkspace) {
		return to, moveField(err, "path")
	}
	return to, err
}

// emptyListing returns the response of an empty workspace to a request that lists all of it, or else nil.
func emptyListing(req proto.Message) proto.Message {
	if path.Clean((&message{req}).text("path")) != "." {
		return nil
	}
	switch req.(type) {
	case *skerryv1.ListFilesRequest:
		return &skerryv1.ListFilesResponse{}
	case *skerryv1.GlobFilesRequest:
		return &skerryv1.GlobFilesResponse{}
	case *skerryv1.GrepFilesRequest:
		return &skerryv1.GrepFilesResponse{}
	case *skerryv1.HistoryRequest:
		return &skerryv1.HistoryResponse{}
	}
	return nil
}
