package gateway

import (
	"context"
	"log/slog"
	"net/http"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/cluster/consensus"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type (
	tokenRequest  = connect.Request[skerryv1.CreateTokenRequest]
	tokenResponse = connect.Response[skerryv1.CreateTokenResponse]
)

// RequestAdminToken calls rules.RecoveryPath. The transport chooses the server.
func RequestAdminToken(ctx context.Context, transport http.RoundTripper, scheme, agent string) (*tokenResponse, error) {
	client := connect.NewClient[skerryv1.CreateTokenRequest, skerryv1.CreateTokenResponse](consensus.Client{RoundTripper: transport}, scheme+"://"+pki.ServerName+rules.RecoveryPath)
	res, err := client.CallUnary(ctx, connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: agent}))
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(res.Msg), nil
}

// AdminRecovery issues admin tokens to operators who have none.
type AdminRecovery struct {
	Store  statestore.Store
	Issuer issuer
	Proxy  *Proxy
	Logger *slog.Logger
	Name   string
}

// FromSocket issues the token, or asks the leader with this member's certificate.
func (a *AdminRecovery) FromSocket(ctx context.Context, req *tokenRequest) (*tokenResponse, error) {
	if a.Proxy.Node.Lone || a.Proxy.Leadership.Leads() {
		return a.issue(ctx, req.Msg.GetSubject(), a.Name)
	}
	return RequestAdminToken(ctx, &leaderTransport{a.Proxy}, "https", req.Msg.GetSubject())
}

// FromMember requires the member's own connection, not another's word for it.
func (a *AdminRecovery) FromMember(ctx context.Context, req *tokenRequest) (*tokenResponse, error) {
	if req.Header().Get(auth.HeaderPeerRole) != "" {
		return nil, rpcerr.NotLeader("the request did not reach the leader directly")
	}
	return a.issue(ctx, req.Msg.GetSubject(), auth.Caller(ctx).Subject)
}

func (a *AdminRecovery) issue(ctx context.Context, agent, member string) (*tokenResponse, error) {
	if a.Store.Read().Agent(agent).GetArchived() != nil {
		return nil, problem.New(connect.CodeFailedPrecondition, problem.AgentArchived, "choose another name with --agent", "agent %q was archived", agent)
	}
	secret, token, err := a.Issuer.CreateToken(ctx, &skerryv1.CreateTokenRequest{Role: skerryv1.RoleAdmin, Subject: agent,
		Description: "issued on the host of coordinator " + member})
	if err != nil {
		return nil, err
	}
	a.Logger.WarnContext(ctx, "admin token issued through the admin socket", "token", token.GetId(), "agent", agent, "coordinator", member)
	return connect.NewResponse(&skerryv1.CreateTokenResponse{Token: token, Secret: secret}), nil
}
