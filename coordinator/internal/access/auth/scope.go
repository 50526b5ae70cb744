package auth

import (
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// May reports whether the caller's token has a permission. Admins have all, and
// so have tokens that name none, except rules.HostPorts.
func (id Identity) May(permission string) bool {
	return id.Role != skerryv1.RoleAgent || permission == "" || permission == skerryv1.PermissionFiles ||
		len(id.permissions) == 0 && permission != rules.HostPorts || slices.Contains(id.permissions, permission)
}

// Allows reports whether the caller's token may use a runner.
func (id Identity) Allows(runner string) bool { return state.AllowsRunner(id.Runners, runner) }

// InFamily reports whether an agent is the caller or one of its descendants.
func (id Identity) InFamily(view state.Reader, agent string) bool {
	return agent == id.Subject || view.Descends(agent, id.Subject)
}

// Oversees is InFamily, but true for admins, even if the agent is gone.
func (id Identity) Oversees(view state.Reader, agent string) bool {
	return id.Role == skerryv1.RoleAdmin || id.InFamily(view, agent)
}

// MayUse reports whether a workspace is the caller's, or one of its agent's
// descendants', and its home is a runner that the token is for.
func (id Identity) MayUse(view state.Reader, ws *raftlogv1.Workspace) bool {
	return ws != nil && id.Allows(state.HomeOf(ws)) && id.InFamily(view, ws.GetAgent())
}

// UsableWorkspaces lists those that the caller may use.
func (id Identity) UsableWorkspaces(view state.Reader) (out []*raftlogv1.Workspace) {
	all := view.WorkspacesOfAgent(id.Subject)
	for _, child := range view.Descendants(id.Subject) {
		all = append(all, view.WorkspacesOfAgent(child.GetName())...)
	}
	for _, ws := range all {
		if id.Allows(state.HomeOf(ws)) {
			out = append(out, ws)
		}
	}
	return out
}

// seesToken reports whether the caller may list and revoke a token: its own,
// what that made and, unless it was made by another token, all of its agent and
// the agent's descendants.
func (id Identity) seesToken(view state.Reader, token *raftlogv1.Token) bool {
	switch {
	case token == nil, id.Delegated && token.GetRole() != skerryv1.RoleAgent:
		return false
	case id.Role == skerryv1.RoleAdmin, token.GetId() == id.TokenID, view.TokenDescends(token.GetId(), id.TokenID):
		return true
	case view.Token(id.TokenID).GetParent() != "" || token.GetRole() != skerryv1.RoleAgent:
		return false
	}
	return id.InFamily(view, token.GetSubject())
}

// NoPermission refuses a call that the token has no permission for.
func NoPermission(permission string) *problem.Error {
	return problem.New(connect.CodePermissionDenied, problem.PermissionDenied,
		"use a token with that permission (skerry token create --permission "+permission+")", "the token lacks the permission %q", permission)
}

// OutOfScope refuses a runner by name. It says the same of one that does not
// exist, so that a token learns nothing of runners that it is not for.
func (id Identity) OutOfScope(runner, field string) *problem.Error {
	e := problem.New(connect.CodePermissionDenied, problem.PermissionDenied,
		"use a runner that the token allows: "+strings.Join(id.Runners, ", "), "the token does not allow runner %.64q", runner)
	e.Field = field
	return e
}
