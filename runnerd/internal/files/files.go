// Package files opens the workspaces and their transfers. The packages below it move and
// erase workspaces, read them during a command, and trace which command wrote a file.
package files

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/internal/telemetry/panics"
	"skerry.internal/proto/identity"
	"skerry.internal/runnerd/internal/cluster"
	"skerry.internal/runnerd/internal/disk"
	"skerry.internal/runnerd/internal/host"
	"skerry.internal/runnerd/transfer"
	"skerry.internal/runnerd/workspace"
)

const peerShutdown = 2 * time.Second

// Group has the agents' workspaces, and the transfers between them.
type Group struct {
	Workspaces *workspace.Manager
	Transfers  *transfer.Manager
	// Config is that of Workspaces at startup.
	Config workspace.Config

	runner host.Runner
	disk   *disk.Group
	peers  *http.Server // nil if a coordinator relays all transfers
}

// Open opens the workspaces.
func (g *Group) Open(r host.Runner, d *disk.Group, c workspace.Config) (err error) {
	c.AdmitAgent, c.Step = d.Guard.Admit, r.Step
	g.runner, g.disk, g.Config = r, d, c
	g.Workspaces, err = workspace.NewManager(r.Path("workspaces"), d.Store, d.Journal, c, r.Log, r.Metrics)
	return err
}

// OpenPrivate opens workspaces for the runner's own use in dir. Their commits do not count in the metrics.
func (g *Group) OpenPrivate(dir string, c workspace.Config) (*workspace.Manager, error) {
	return workspace.NewManager(dir, g.disk.Store, g.disk.Journal, c, g.runner.Log, prometheus.NewRegistry())
}

// AgentUID returns the user that owns an agent's files, or -1 if agents have no users of their own.
func (g *Group) AgentUID(ctx context.Context, agent string) (int, error) {
	if g.Config.UIDs == 0 {
		return -1, nil
	}
	uid, _, err := g.Config.AgentUID(ctx, agent)
	return int(uid), err
}

// StartTransfers also serves other runners, unless listen is "".
func (g *Group) StartTransfers(ctx context.Context, member *cluster.Group, c transfer.Config, listen string) error {
	c.Name, c.Relay = g.runner.Name, member.Relay.Way
	c.Direct = func() *tls.Config {
		if !member.Identity.Ready() {
			return nil
		}
		return member.Identity.ClientTLS(identity.RoleRunner)
	}
	g.Transfers = transfer.New(c, g.disk.Store, g.disk.Journal, g.Workspaces, g.runner.Log, g.runner.Metrics)
	if err := g.Transfers.Start(ctx); err != nil {
		return err
	}
	if listen == "" {
		return nil
	}
	ln, err := net.Listen("tcp", listen)
	if err != nil {
		return fmt.Errorf("peer.listen: %w", err)
	}
	g.peers = g.servePeers(ln, member.Identity)
	return nil
}

// servePeers lets other runners read what they have a grant for.
func (g *Group) servePeers(ln net.Listener, id *identity.Identity) *http.Server {
	mux := http.NewServeMux()
	mux.Handle(g.Transfers.PeerHandler(func(r *http.Request) string {
		p, ok := identity.PeerOf(r.TLS)
		if !ok { // the configuration below lets nobody in without
			return "(nobody)"
		}
		return p.Name
	}))
	var protocols http.Protocols
	protocols.SetHTTP2(true)
	server := &http.Server{Handler: panics.Handler(g.runner.Log, mux), Protocols: &protocols, TLSConfig: id.ServerMutualTLS(identity.RoleRunner),
		ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10, ErrorLog: slog.NewLogLogger(g.runner.Log.Handler(), slog.LevelDebug)}
	go func() {
		if err := server.ServeTLS(ln, "", ""); err != nil && !errors.Is(err, http.ErrServerClosed) {
			g.runner.Log.Error("other runners are not served any more", "err", err)
		}
	}()
	return server
}

// Close ends the transfers.
func (g *Group) Close() error {
	var err error
	if g.peers != nil {
		ctx, cancel := context.WithTimeout(context.Background(), peerShutdown)
		defer cancel()
		if err = g.peers.Shutdown(ctx); err != nil {
			err = g.peers.Close()
		}
	}
	if g.Transfers != nil {
		g.Transfers.Close()
	}
	return err
}
