package auth

import (
	"context"

	"google.golang.org/protobuf/proto"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Fork describes a new child and its token.
type Fork struct {
	Name   string
	Policy *skerryv1.ToolPolicy
	// Networks are the policies that the child of an admin gets, because an admin's token lists none.
	Networks []string
}

// CreateFork commits op with a token for a new child of the caller. The response
// lacks the workspace.
func (i *Issuer) CreateFork(ctx context.Context, child Fork, op *raftlogv1.ForkAgent) (*skerryv1.ForkAgentResponse, error) {
	id, name := Caller(ctx), child.Name
	networks := i.Store.Read().Token(id.TokenID).GetNetworkPolicies()
	if id.Role == skerryv1.RoleAdmin && len(child.Networks) > 0 {
		networks = child.Networks
	}
	token, secret, err := NewToken(&skerryv1.CreateTokenRequest{Subject: name, Description: "fork", NetworkPolicies: networks}, i.Store.Now())
	if err != nil {
		return nil, err
	}
	if err := i.setPolicy(ctx, token, child.Policy, ""); err != nil {
		return nil, err
	}
	if id.Role == skerryv1.RoleAgent {
		token.Parent = id.TokenID
	}
	op.Mint = &raftlogv1.MintToken{Token: token, AgentParent: id.Subject}
	if err := i.Quota.MakeRoom(id, op); err != nil {
		return nil, err
	}
	unlock, err := i.names.Lock(ctx, name)
	if err != nil {
		return nil, err
	}
	defer unlock()
	answer, err := i.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_ForkAgent{ForkAgent: op}})
	if err != nil {
		return nil, i.offerName(err, name)
	}
	if err := i.dropDefaultInstance(ctx, name); err != nil {
		return nil, err
	}
	return &skerryv1.ForkAgentResponse{Agent: apiAgent(i.Store.Read().Agent(name)), Token: apiToken(answer.GetToken()), Secret: secret}, nil
}

// dropDefaultInstance removes the one default that a fork cannot use: its parent's instance.
func (i *Issuer) dropDefaultInstance(ctx context.Context, agent string) error {
	d := &skerryv1.AgentDefaults{}
	if err := proto.Unmarshal(i.Store.Read().Agent(agent).GetDefaults(), d); err != nil || d.Instance == "" {
		return err
	}
	d.Instance = ""
	encoded, err := proto.Marshal(d)
	if err == nil {
		_, err = i.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_SetAgentDefaults{SetAgentDefaults: &raftlogv1.SetAgentDefaults{Agent: agent, Defaults: encoded}}})
	}
	return err
}
