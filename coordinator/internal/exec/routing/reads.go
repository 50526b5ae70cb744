package routing

import (
	"context"
	"errors"
	"path"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/internal/api/firstread"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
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

// routeFirstRead returns a runner that responds for an agent without a workspace, as it would for an
// empty one. A workspace that the read created would become the agent's usual one, on a runner that
// was chosen without the needs of its first command. ok is false if the call takes the usual route.
func (c *Router) routeFirstRead(ctx context.Context, sel *skerryv1.WorkspaceSelector) (_ Target, ok bool) {
	id, view, name := auth.Caller(ctx), c.Store.Read(), sel.GetRunner()
	agent := view.Agent(id.Subject)
	byRunner := sel.GetId() == "" && sel.GetBranch() == ""
	if !byRunner || usualRunner(view, id) != "" || agent == nil || agent.GetDeletion() != "" {
		return Target{}, false
	}
	if name == "" {
		name, _ = c.Placer.placeAgent(view, id, Request{}) // the usual route reports the error
	}
	l := c.Links.Open(name)
	if l == nil || l.APILevel < firstread.Level || !id.Allows(name) || view.PoolRunner(name) || view.WorkspaceNamed(id.Subject, name) != nil {
		return Target{}, false
	}
	to, err := c.Reach(&raftlogv1.Workspace{Agent: id.Subject, Runner: name})
	to.firstRead = true
	return to, err == nil
}

// routeRead is routeExisting for a request that reads a workspace. A client that checks a path before
// it writes there needs the error that an empty workspace would give.
func (c *Router) routeRead(ctx context.Context, sel *skerryv1.WorkspaceSelector, req proto.Message) (Target, error) {
	download, _ := req.(*skerryv1.DownloadFileRequest)
	if download.GetBeforeUpload() {
		return c.RouteSelector(ctx, sel)
	}
	if !download.GetManifest() { // a sync records the workspace's id, which comes with the manifest
		if to, ok := c.routeFirstRead(ctx, sel); ok {
			return to, nil
		}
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
