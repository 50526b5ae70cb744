package auth

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// AgentService implements skerry.v1.AgentService.
type AgentService struct {
	Store  statestore.Store
	Issuer *Issuer
	// Archived cancels the agent's queued work.
	Archived func(ctx context.Context, agent string)
}

// ListAgents implements AgentServiceHandler.
func (s *AgentService) ListAgents(ctx context.Context, _ *connect.Request[skerryv1.ListAgentsRequest]) (*connect.Response[skerryv1.ListAgentsResponse], error) {
	view, id := s.Store.Read(), Caller(ctx)
	all := view.Agents()
	if id.Role != skerryv1.RoleAdmin {
		all = append([]*raftlogv1.Agent{view.Agent(id.Subject)}, view.Descendants(id.Subject)...)
	}
	out := &skerryv1.ListAgentsResponse{}
	for _, a := range all {
		out.Agents = append(out.Agents, apiAgent(a))
	}
	return connect.NewResponse(out), nil
}

// ArchiveAgent implements AgentServiceHandler.
func (s *AgentService) ArchiveAgent(ctx context.Context, req *connect.Request[skerryv1.ArchiveAgentRequest]) (*connect.Response[skerryv1.ArchiveAgentResponse], error) {
	name := req.Msg.GetAgent()
	if !input.NamePattern.MatchString(name) {
		return nil, problem.Missing("agent", "no agent %.64q", name)
	}
	cmd := &raftlogv1.Command{Op: &raftlogv1.Command_ArchiveAgent{ArchiveAgent: &raftlogv1.ArchiveAgent{Name: name}}}
	answer, err := s.Issuer.applyRevocation(ctx, cmd, req.Msg.GetForce(), func(t *raftlogv1.Token) bool { return t.GetSubject() == name })
	if err != nil {
		return nil, err
	}
	s.Archived(ctx, name)
	return connect.NewResponse(&skerryv1.ArchiveAgentResponse{Agent: apiAgent(answer.GetAgent())}), nil
}

func apiAgent(a *raftlogv1.Agent) *skerryv1.Agent {
	return &skerryv1.Agent{Name: a.GetName(), Project: a.GetProject(), Parent: a.GetParent(), Runner: a.GetDefaultRunner(),
		Created: a.GetCreated(), Archived: a.GetArchived(), DeletionId: a.GetDeletion()}
}
