package console

import (
	"slices"
	"strings"
	"time"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// paged is one page of a filtered list.
type paged[T any] struct {
	Rows  []T
	Total int
	Next  string
}

// search returns a page of the rows that are in the requested state and have the search text in one of their fields.
func search[T any](v *visit, all []T, state func(T) string, fields func(T) []string) (p paged[T], err error) {
	text, wanted := strings.ToLower(strings.TrimSpace(v.Query("q"))), v.Query("state")
	all = slices.DeleteFunc(all, func(row T) bool {
		return wanted != "" && state(row) != wanted || !strings.Contains(strings.ToLower(strings.Join(fields(row), "\n")), text)
	})
	p.Total = len(all)
	p.Rows, p.Next, err = pageOf(v, all, rowsPerPage)
	return p, err
}

func agentState(a *skerryv1.Agent) string {
	switch {
	case a.DeletionId != "":
		return "deleted"
	case a.Archived != nil:
		return "archived"
	}
	return "active"
}

func tokenState(t *skerryv1.Token) string {
	switch {
	case t.Revoked != nil:
		return "revoked"
	case t.Expires != nil && !t.Expires.AsTime().After(time.Now()):
		return "expired"
	}
	return "valid"
}

func agentsPage(v *visit) (any, error) {
	list, err := call(v, v.api.agents.ListAgents, &skerryv1.ListAgentsRequest{})
	if err != nil {
		return nil, err
	}
	return search(v, list.Agents, agentState, func(a *skerryv1.Agent) []string { return []string{a.Name, a.Project, a.Parent} })
}

// newestTokens returns the visitor's view of the tokens, newest first.
func newestTokens(v *visit) ([]*skerryv1.Token, error) {
	list, err := call(v, v.api.tokens.ListTokens, &skerryv1.ListTokensRequest{})
	slices.SortStableFunc(list.GetTokens(), func(a, b *skerryv1.Token) int { return b.Created.AsTime().Compare(a.Created.AsTime()) })
	return list.GetTokens(), err
}

func tokensPage(v *visit) (any, error) {
	tokens, err := newestTokens(v)
	if err != nil {
		return nil, err
	}
	return search(v, tokens, tokenState, func(t *skerryv1.Token) []string {
		return []string{t.Id, t.Subject, t.Project, t.Role, t.Description}
	})
}

type agentData struct {
	Agent      *skerryv1.Agent
	Children   int
	Tokens     paged[*skerryv1.Token]
	Workspaces []*skerryv1.Workspace
	// Instances is nil if the visitor may not list them.
	Instances *skerryv1.ListInstancesResponse
}

func agentPage(v *visit) (any, error) {
	name := v.PathValue("name")
	list, err := call(v, v.api.agents.ListAgents, &skerryv1.ListAgentsRequest{})
	if err != nil {
		return nil, err
	}
	var d agentData
	for _, a := range list.Agents {
		if a.Name == name {
			d.Agent = a
		} else if a.Parent == name {
			d.Children++
		}
	}
	if d.Agent == nil {
		return nil, problem.Missing("agent", "no agent %.64q", name)
	}
	workspaces, err := call(v, v.api.workspaces.ListWorkspaces, &skerryv1.ListWorkspacesRequest{All: v.Admin(), Agent: name})
	if err != nil {
		return nil, err
	}
	d.Workspaces, d.Instances = workspaces.Workspaces, newestInstances(v, name)
	tokens, err := newestTokens(v)
	if err != nil {
		return nil, err
	}
	tokens = slices.DeleteFunc(tokens, func(t *skerryv1.Token) bool { return t.Subject != name || t.Role == skerryv1.RoleRunner })
	d.Tokens, err = search(v, tokens, tokenState, func(*skerryv1.Token) []string { return nil })
	return d, err
}
