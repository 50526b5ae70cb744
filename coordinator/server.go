package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/access/gateway"
	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/internal/cluster/membership"
	"skerry.internal/coordinator/internal/exec/inbox"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/monitor/console"
	"skerry.internal/internal/api/backupwire"
	"skerry.internal/proto/link"
	"skerry.internal/proto/skerry/peer/v1/peerv1connect"
	"skerry.internal/proto/wire"
)

// routes builds the handler: health for everyone, all else behind a token.
func (c *Coordinator) routes() http.Handler {
	maxRequest := int(c.cfg.Limits.MaxRequest)
	bodies := gateway.NewBodies(maxRequest, func(ctx context.Context) string { return c.authorizer.ShareOf(auth.Caller(ctx)) })
	opts := append([]connect.HandlerOption{
		connect.WithInterceptors(gateway.Traces{Tracer: c.tracer}, c.auditor, c.observer),
		connect.WithRecover(c.observer.Recovered),
	}, wire.HandlerOptions(maxRequest)...)
	opts = append(opts, connect.WithInterceptors(bodies, c.guard, c.instances.Images, c.history.collector.Observer(), gateway.KeepAlive{Interval: c.cfg.KeepAlive.D()}))
	calls := c.services(opts)
	routing.ForwardByRule(calls, c.router, c.executions, c.launcher, c.seen, opts...)
	calls.Handle(peerv1connect.PeerServiceFetchProcedure, c.dataBackups.Supplies.Before(c.relay.ServeFetch()))
	calls.Handle(rules.BackupFetchPath, http.StripPrefix(backupwire.FetchPrefix, c.relay.ServeFetch()))
	calls.Handle(rules.RecoveryPath, connect.NewUnaryHandler(rules.RecoveryPath, c.recovery.FromMember, opts...))
	calls.Handle(link.Path, c.acceptor.ServeLink())
	handleScrapes(c, calls)
	calls.Handle(rules.MCPPath, c.mcp.ServeMCP(c.authorizer.Authorize(calls)))

	api := inbox.IgnoreObservers(auth.WithRequest(c.observed(c.limiter.Bound(c.proxy.Leading(c.authorizer.Authorize(c.proxy.Duplex(bodies.Meter(gateway.Unbuffered(calls))))), maxRequest))))
	mux := http.NewServeMux()
	mux.Handle("/", api)
	mux.Handle(membership.DiscoveryPath, c.discovery)
	if !c.cfg.DisableConsole {
		mux.Handle(console.Path, gateway.Unbuffered(console.New(api, c.logger)))
	}
	mux.HandleFunc("/healthz", serveHealth)
	mux.HandleFunc("/readyz", c.serveReady)
	return mux
}

// HealthHandler answers /healthz and /readyz for a port without tokens.
func (c *Coordinator) HealthHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/healthz", serveHealth)
	mux.HandleFunc("/readyz", c.serveReady)
	return mux
}

// serveHealth says that the process answers.
func serveHealth(w http.ResponseWriter, _ *http.Request) {
	_, _ = io.WriteString(w, "ok\n")
}

// serveReady says whether calls would succeed.
func (c *Coordinator) serveReady(w http.ResponseWriter, _ *http.Request) {
	switch {
	case c.closing.Load():
		http.Error(w, "stopping", http.StatusServiceUnavailable)
	case !c.Ready():
		http.Error(w, "the cluster has no leader", http.StatusServiceUnavailable)
	default:
		_, _ = io.WriteString(w, "ready\n")
	}
}

// Serve answers on ln, with TLS when configured, until ctx ends; then running
// calls get Limits.ShutdownGrace to end. It owns ln. It does not Close c.
func (c *Coordinator) Serve(ctx context.Context, ln net.Listener) error {
	server := gateway.NewServer(c.handler, int(c.cfg.Limits.MaxHeader), c.logger)
	secure, err := c.settings.tlsConfig(c.identity)
	if err != nil {
		return errors.Join(err, ln.Close())
	}
	server.TLSConfig = secure
	ended := make(chan error, 1)
	go func() {
		if secure != nil {
			ended <- server.ServeTLS(ln, "", "")
			return
		}
		ended <- server.Serve(ln)
	}()
	var reason error
	select {
	case err := <-ended:
		return fmt.Errorf("serve API: %w", err)
	case <-c.node.Removed:
		reason = c.node.GoneFor
	case <-c.node.Diverged.Found:
		reason = ErrDiverged
	case <-ctx.Done():
		// While this one ends its calls, another takes new ones.
		c.leadership.HandOver(context.WithoutCancel(ctx))
	}
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.cfg.Limits.ShutdownGrace.D())
	defer cancel()
	if err := server.Shutdown(grace); err != nil {
		// Only followers of logs and waiting calls are left; they see the end.
		_ = server.Close()
	}
	if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve API: %w", err)
	}
	return reason
}
