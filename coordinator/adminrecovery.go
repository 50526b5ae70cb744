package coordinator

import (
	"context"
	"net"
	"net/http"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/adminsocket"
	"skerry.internal/coordinator/internal/rules"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type (
	tokenRequest  = connect.Request[skerryv1.CreateTokenRequest]
	tokenResponse = connect.Response[skerryv1.CreateTokenResponse]
)

// IssueAdminToken asks the coordinator running in dataDir for a new admin token
// for agent, and returns its secret. Access to dataDir is the only credential.
func IssueAdminToken(ctx context.Context, dataDir, agent string) (string, error) {
	conn, err := adminsocket.Dial(ctx, dataDir)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()
	transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}
	res, err := requestAdminToken(ctx, transport, "http", agent)
	if err != nil {
		return "", err
	}
	return res.Msg.GetSecret(), nil
}

// requestAdminToken calls rules.RecoveryPath. The transport chooses the server.
func requestAdminToken(ctx context.Context, transport http.RoundTripper, scheme, agent string) (*tokenResponse, error) {
	client := connect.NewClient[skerryv1.CreateTokenRequest, skerryv1.CreateTokenResponse](httpDoer{transport}, scheme+"://"+pki.ServerName+rules.RecoveryPath)
	res, err := client.CallUnary(ctx, connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: agent}))
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(res.Msg), nil
}

// adminRecovery issues admin tokens to operators who have none.
type adminRecovery struct{ c *Coordinator }

// start serves the admin socket until ctx ends. The API works without it.
func (a adminRecovery) start(ctx context.Context) {
	ln, err := adminsocket.Listen(a.c.cfg.DataDir)
	if err != nil {
		a.c.logger.WarnContext(ctx, "no admin socket: coordinator admin-token is unavailable until a restart", "error", err)
		return
	}
	server := newServer(connect.NewUnaryHandler(rules.RecoveryPath, a.fromSocket, connect.WithInterceptors(observer(a))), a.c.cfg.Limits, a.c.logger)
	context.AfterFunc(ctx, func() { _ = server.Close() })
	a.c.work.Go(func() { _ = server.Serve(ln) })
}

// fromSocket issues the token, or asks the leader with this member's certificate.
func (a adminRecovery) fromSocket(ctx context.Context, req *tokenRequest) (*tokenResponse, error) {
	if a.c.node.lone || a.c.leads() {
		return a.issue(ctx, req.Msg.GetSubject(), a.c.name())
	}
	return requestAdminToken(ctx, &leaderTransport{c: a.c, h2: a.c.peers, http1: a.c.peersHTTP1}, "https", req.Msg.GetSubject())
}

// fromMember requires the member's own connection, not another's word for it.
func (a adminRecovery) fromMember(ctx context.Context, req *tokenRequest) (*tokenResponse, error) {
	if req.Header().Get(headerPeerRole) != "" {
		return nil, notLeader("the request did not reach the leader directly")
	}
	return a.issue(ctx, req.Msg.GetSubject(), caller(ctx).subject)
}

func (a adminRecovery) issue(ctx context.Context, agent, member string) (*tokenResponse, error) {
	if a.c.state.Read().Agent(agent).GetArchived() != nil {
		return nil, problem.New(connect.CodeFailedPrecondition, problem.AgentArchived, "choose another name with --agent", "agent %q was archived", agent)
	}
	secret, token, err := a.c.CreateToken(ctx, &skerryv1.CreateTokenRequest{Role: skerryv1.RoleAdmin, Subject: agent,
		Description: "issued on the host of coordinator " + member})
	if err != nil {
		return nil, err
	}
	a.c.logger.WarnContext(ctx, "admin token issued through the admin socket", "token", token.GetId(), "agent", agent, "coordinator", member)
	return connect.NewResponse(&skerryv1.CreateTokenResponse{Token: token, Secret: secret}), nil
}
