package replication

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	defaultWorkspaces = 200
	maxWorkspaces     = 1000
)

// listAll lists the workspaces of all agents from the replicated state, so that it includes
// those on runners that are down.
func (s *WorkspaceService) listAll(view state.Reader, id auth.Identity, req *skerryv1.ListWorkspacesRequest) (*connect.Response[skerryv1.ListWorkspacesResponse], error) {
	limit := int(cmp.Or(req.GetLimit(), defaultWorkspaces))
	switch {
	case id.Role != skerryv1.RoleAdmin:
		return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "use an admin token, or omit the option all", "only an admin can list the workspaces of all agents")
	case limit > maxWorkspaces:
		return nil, problem.Limit("limit", "1000 workspaces", "request fewer and use nextPageToken")
	}
	out := &skerryv1.ListWorkspacesResponse{}
	var page []*raftlogv1.Workspace
	if req.GetLargestFirst() {
		start, err := strconv.ParseUint(cmp.Or(req.GetPageToken(), "0"), 10, 30)
		if err != nil {
			return nil, rpcerr.BadPageToken()
		}
		page = largestFirst(matching(view, req, "", math.MaxInt), out)
		if page = page[min(int(start), len(page)):]; len(page) > limit {
			out.NextPageToken = strconv.Itoa(int(start) + limit)
		}
	} else if page = matching(view, req, req.GetPageToken(), limit+1); len(page) > limit {
		out.NextPageToken = page[limit-1].GetId()
	}
	for _, ws := range page[:min(len(page), limit)] {
		out.Workspaces = append(out.Workspaces, s.knownWorkspace(ws))
	}
	return connect.NewResponse(out), nil
}

// matching returns the workspaces that pass req's filters and whose ids follow after, by id.
// It may stop at most.
func matching(view state.Reader, req *skerryv1.ListWorkspacesRequest, after string, most int) []*raftlogv1.Workspace {
	var all []*raftlogv1.Workspace
	switch {
	case req.GetAgent() != "":
		all = view.WorkspacesOfAgent(req.GetAgent())
	case req.GetRunner() != "" && most == math.MaxInt:
		all = view.WorkspacesOfRunner(req.GetRunner())
	default:
		return view.WorkspacesAfter(after, req.GetRunner(), most)
	}
	slices.SortFunc(all, func(a, b *raftlogv1.Workspace) int { return cmp.Compare(a.GetId(), b.GetId()) })
	return slices.DeleteFunc(all, func(ws *raftlogv1.Workspace) bool { return ws.GetId() <= after || !wanted(req, ws) })
}

func wanted(req *skerryv1.ListWorkspacesRequest, ws *raftlogv1.Workspace) bool {
	return slices.Contains([]string{"", ws.GetRunner(), ws.GetVisitHome()}, req.GetRunner()) && slices.Contains([]string{"", ws.GetAgent()}, req.GetAgent())
}

// largestFirst sorts workspaces by size, and puts their totals in out.
func largestFirst(all []*raftlogv1.Workspace, out *skerryv1.ListWorkspacesResponse) []*raftlogv1.Workspace {
	// Sorting copies of the sizes avoids two cache misses in each comparison.
	type sized struct {
		bytes uint64
		index int
	}
	sizes := make([]sized, len(all))
	for i, ws := range all {
		sizes[i] = sized{ws.GetHead().GetBytes(), i}
		out.TotalBytes += sizes[i].bytes
	}
	out.Total = uint64(len(all))
	slices.SortFunc(sizes, func(a, b sized) int { return cmp.Or(cmp.Compare(b.bytes, a.bytes), a.index-b.index) })
	sorted := make([]*raftlogv1.Workspace, len(all))
	for i, s := range sizes {
		sorted[i] = all[s.index]
	}
	return sorted
}
