package routing

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/proto/wire"
)

// StorageService implements skerry.v1.StorageService.
type StorageService struct {
	Router   *Router
	Copies   Copies
	Replicas Replicas
}

// RouteMaintenance is RouteSelector for calls that show no file, with which an admin
// can name any agent's workspace.
func (s StorageService) RouteMaintenance(ctx context.Context, sel *skerryv1.WorkspaceSelector) (Target, error) {
	c := s.Router
	id, ws := auth.Caller(ctx), c.Store.Read().Workspace(sel.GetId())
	if id.Role != skerryv1.RoleAdmin || ws == nil || !id.Allows(state.HomeOf(ws)) || sel.GetBranch() != "" {
		return c.routeExisting(ctx, sel)
	}
	return c.enterSelected(ctx, sel, ws)
}

// routeStorage is RouteMaintenance for a call about the space that a workspace takes at its home. It ends a visit that is idle.
func (s StorageService) routeStorage(ctx context.Context, sel *skerryv1.WorkspaceSelector) (Target, error) {
	c := s.Router
	ws := c.selected(ctx, sel)
	if ws == nil && auth.Caller(ctx).Role == skerryv1.RoleAdmin && sel.GetBranch() == "" {
		ws = c.Store.Read().Workspace(sel.GetId())
	}
	if ws != nil && auth.Caller(ctx).Allows(state.HomeOf(ws)) {
		_ = c.Visits.Recall(ctx, ws, true) // otherwise the visited runner serves the call
	}
	return s.RouteMaintenance(ctx, sel)
}

// forwardStorage forwards the method that call selects.
func forwardStorage[Req, Res any](ctx context.Context, to Target, req *Req, e effect,
	call func(rpc.StorageServiceClient, context.Context, *connect.Request[Req]) (*connect.Response[Res], error)) (*connect.Response[Res], error) {
	client := rpc.NewStorageServiceClient(to.Link.Conn, link.BaseURL, wire.ClientOptions()...)
	unknown := false
	res, err := Forward(ctx, to, req, func(ctx context.Context, req *connect.Request[Req]) (*connect.Response[Res], error) {
		res, err := call(client, ctx, req)
		unknown = connect.CodeOf(err) == connect.CodeUnimplemented
		return res, err
	}, e)
	if unknown {
		return nil, TooOld(to.Link, "", "measuring and pruning storage")
	}
	return res, err
}

// GetStorage implements StorageServiceHandler.
func (s StorageService) GetStorage(ctx context.Context, req *connect.Request[skerryv1.GetStorageRequest]) (*connect.Response[skerryv1.GetStorageResponse], error) {
	to, err := s.routeStorage(ctx, req.Msg.GetWorkspace())
	if err != nil {
		return nil, err
	}
	res, err := forwardStorage(ctx, to, req.Msg, Reads, rpc.StorageServiceClient.GetStorage)
	if err != nil {
		return nil, err
	}
	if results := res.Msg.GetUndeclared(); results != nil {
		dropDeclared(ctx, s.Router.Store.Read(), to.Workspace.GetAgent(), results)
	}
	return res, nil
}

// shownResults limits the names in UndeclaredResults.
const shownResults = 20

// dropDeclared removes the files that have a recipe, and the names that the caller may not see.
func dropDeclared(ctx context.Context, view state.Reader, agent string, results *skerryv1.UndeclaredResults) {
	declared := map[string]bool{}
	for _, v := range view.ArtifactsBy(agent) {
		if v.GetRecipe() != "" {
			declared[v.GetDigest()] = true
		}
	}
	listed := len(results.Files)
	results.Files = slices.DeleteFunc(results.Files, func(f *skerryv1.UndeclaredResult) bool { return declared[f.GetDigest()] })
	results.Total -= min(results.Total, uint32(listed-len(results.Files)))
	results.Files = results.Files[:min(len(results.Files), shownResults)]
	if !auth.Caller(ctx).InFamily(view, agent) {
		results.Files = nil
	}
}

// ListStorage implements StorageServiceHandler.
func (s StorageService) ListStorage(ctx context.Context, req *connect.Request[skerryv1.ListStorageRequest]) (*connect.Response[skerryv1.ListStorageResponse], error) {
	view, id, name := s.Router.Store.Read(), auth.Caller(ctx), req.Msg.GetRunner()
	if view.Runner(name) == nil || !id.Allows(name) {
		return nil, UnknownRunner(view, id, name, "runner")
	}
	to, err := s.Router.reachRunner(ctx, name)
	if err != nil {
		return nil, err
	}
	return forwardStorage(ctx, to, req.Msg, Reads, rpc.StorageServiceClient.ListStorage)
}

// PruneStorage implements StorageServiceHandler. An agent is notified when somebody
// else removes its data.
func (s StorageService) PruneStorage(ctx context.Context, req *connect.Request[skerryv1.PruneStorageRequest]) (*connect.Response[skerryv1.PruneStorageResponse], error) {
	what, err := pruned(req.Msg)
	if err != nil {
		return nil, err
	}
	to, err := s.routeStorage(ctx, req.Msg.GetWorkspace())
	if err != nil {
		return nil, err
	}
	res, err := s.pruneEverywhere(ctx, to, req.Msg)
	if err != nil {
		return nil, err
	}
	ws := to.Workspace
	return res, NotifyOwner(ctx, s.Router.Store, ws.GetAgent(), "workspace_pruned", ws.GetId(), fmt.Sprintf("removed %s of workspace %s to free space", what, ws.GetId()))
}

// NotifyOwner reports in an agent's inbox what the caller did to its data, unless it is the caller.
func NotifyOwner(ctx context.Context, store statestore.Store, owner, kind, id, did string) error {
	caller := auth.Caller(ctx).Subject
	if owner == caller || !store.Read().Reclaims() {
		return nil
	}
	return statestore.PostNotice(ctx, store, &raftlogv1.InboxEntry{Agent: owner, Kind: kind, Id: id, Text: caller + " " + did})
}

// pruned says what a request removes.
func pruned(req *skerryv1.PruneStorageRequest) (string, error) {
	var parts []string
	if req.KeepSnapshots != nil {
		parts = append(parts, fmt.Sprintf("all but the latest %d snapshots", req.GetKeepSnapshots()))
	}
	if req.GetLogs() {
		parts = append(parts, "the logs")
	}
	if req.GetWorkerFiles() {
		parts = append(parts, "the worker files")
	}
	switch {
	case req.KeepSnapshots != nil && req.GetKeepSnapshots() == 0:
		return "", problem.Invalid("keepSnapshots", "use 1 or more", "the latest snapshot cannot be removed")
	case len(parts) == 0:
		return "", problem.Invalid("keepSnapshots", "set keepSnapshots, logs or workerFiles", "the request removes nothing")
	}
	return strings.Join(parts, " and "), nil
}
