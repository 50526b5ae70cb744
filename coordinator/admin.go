package coordinator

import (
	"context"
	"net"
	"net/http"
	"path/filepath"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/gateway"
	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/internal/cluster/adminsocket"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// AdminTokenFile is the name, in the data directory, of the first admin token.
const AdminTokenFile = "admin.token"

// firstAdmin is Bootstrap for the first leader of a cluster, which nobody waits
// for to lead.
func (c *Coordinator) firstAdmin(ctx context.Context) error {
	if !c.cfg.Cluster.Bootstrap {
		return nil
	}
	path := filepath.Join(c.cfg.DataDir, AdminTokenFile)
	created, err := c.Bootstrap(ctx, path)
	if created {
		c.logger.InfoContext(ctx, "first start: the admin token is in a file", "file", path)
	}
	return err
}

// IssueAdminToken asks the coordinator running in dataDir for a new admin token
// for agent, and returns its secret. Access to dataDir is the only credential.
func IssueAdminToken(ctx context.Context, dataDir, agent string) (string, error) {
	conn, err := adminsocket.Dial(ctx, dataDir)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()
	transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}
	res, err := gateway.RequestAdminToken(ctx, transport, "http", agent)
	if err != nil {
		return "", err
	}
	return res.Msg.GetSecret(), nil
}

// serveAdminSocket serves the admin socket until ctx ends. The API works without it.
func (c *Coordinator) serveAdminSocket(ctx context.Context) {
	ln, err := c.hooks.adminSocket(c.cfg.DataDir)
	if err != nil {
		c.logger.WarnContext(ctx, "no admin socket: coordinator admin-token is unavailable until a restart", "error", err)
		return
	}
	server := gateway.NewServer(connect.NewUnaryHandler(rules.RecoveryPath, c.recovery.FromSocket, connect.WithInterceptors(c.auditor, c.observer)), int(c.cfg.Limits.MaxHeader), c.logger)
	context.AfterFunc(ctx, func() { _ = server.Close() })
	c.work.Go(func() { _ = server.Serve(ln) })
}

// Bootstrap gives a new cluster its first admin token, for the agent "admin",
// and writes its secret to path with mode 0600. It does nothing once an admin
// token exists. The file is written first: a crash between the two steps leaves
// a file that the next start replaces, never a token whose secret is lost.
func (c *Coordinator) Bootstrap(ctx context.Context, path string) (created bool, err error) {
	return c.issuer.Bootstrap(ctx, path)
}

// CreateToken makes a token and, when new, the agent that it is for. The secret
// is given once; only its hash is kept. An acknowledged token is durable (I9).
// With an agent in ctx it is minted by that agent's token; else nobody bounds it.
func (c *Coordinator) CreateToken(ctx context.Context, req *skerryv1.CreateTokenRequest) (secret string, token *skerryv1.Token, err error) {
	return c.issuer.CreateToken(ctx, req)
}

// EnsureToken gives the token that the file at path holds, as long as it is
// valid for this role and subject; else it makes a new one and writes it there
// with mode 0600. It is for set-ups that start a coordinator and its users
// together. An archived agent can get no token, so SUBJECT-2, SUBJECT-3 and so on
// take its place.
func (c *Coordinator) EnsureToken(ctx context.Context, path, role, subject string) (string, error) {
	return c.issuer.EnsureToken(ctx, path, role, subject)
}

// ReassignWorkspace gives a workspace to another runner. If the old runner is
// linked, the workspace continues from its final state there; otherwise from the
// last replica. The branch is nil if the old runner has lost the workspace.
func (c *Coordinator) ReassignWorkspace(ctx context.Context, id, to string, acceptLoss bool) (*raftlogv1.Workspace, *raftlogv1.Branch, error) {
	return c.mover.ReassignWorkspace(ctx, id, to, acceptLoss)
}
