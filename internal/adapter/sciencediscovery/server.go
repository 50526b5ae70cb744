package sciencediscovery

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"skerry.internal/client"
	"skerry.internal/internal/telemetry/panics"
)

// Config configures the listener.
type Config struct {
	// API has the token of a top-level agent.
	API client.Config
	// Secret is the token that ScienceDiscovery sends.
	Secret string
	// DataDir stores which agent and execution each key and id stands for.
	DataDir string
	// Network is the policy for executions that ask for network access.
	Network string
	// Timeout limits executions that have no limit of their own.
	Timeout time.Duration
	// TLS is nil for plain HTTP.
	TLS     *tls.Config
	Version string
	Logger  *slog.Logger
}

// Serve calls ready and serves until ctx ends. Asynchronous executions continue after that.
func Serve(ctx context.Context, l net.Listener, cfg Config, ready func()) error {
	db, err := openStore(cfg.DataDir)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()
	family, err := newAgents(ctx, cfg.API, db)
	if err != nil {
		return err
	}
	defer family.close()
	work := newQueues(ctx)
	defer work.stop()
	envs := &environments{api: family.root, agents: family, db: db, version: cfg.Version}
	runs := &dispatcher{agents: family, environments: envs, db: db, queues: work, log: cfg.Logger}
	if err := runs.resume(); err != nil {
		return err
	}
	mux := newRouter(cfg.Secret)
	calls := &executions{dispatcher: runs, cfg: cfg}
	npu := &accelerators{family, envs, db}
	for _, part := range []interface{ register(router) }{calls, envs, npu, &setup{environments: envs}, &skills{api: family.root, agent: family.token.Subject},
		&files{family, work, db, cfg.DataDir, cfg.Logger}, &status{cfg, family, calls, npu, time.Now()}} {
		part.register(mux)
	}
	server := &http.Server{Handler: panics.Handler(cfg.Logger, mux), ReadHeaderTimeout: 30 * time.Second, IdleTimeout: 2 * time.Minute}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if cfg.TLS != nil {
		l = tls.NewListener(l, cfg.TLS)
	}
	ready()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
