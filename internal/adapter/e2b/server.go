package e2b

import (
	"context"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/e2b/internal/access"
	"skerry.internal/internal/adapter/e2b/internal/files"
	"skerry.internal/internal/adapter/e2b/internal/interpreter"
	"skerry.internal/internal/adapter/e2b/internal/process"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/e2b/internal/sandboxes"
	"skerry.internal/internal/adapter/e2b/internal/templates"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/adapter/reverse"
	"skerry.internal/internal/api/bearer"
	"skerry.internal/internal/api/origin"
	"skerry.internal/internal/linux/hostbind"
	"skerry.internal/internal/telemetry/panics"
)

// Listener is an address that is ready to serve.
type Listener struct {
	// URL is the value of E2B_API_URL and E2B_SANDBOX_URL.
	URL         string
	socket      net.Listener
	server      *http.Server
	api         *client.Client
	faults      *instanceio.Reporter
	stopReports context.CancelFunc
	// token is the listener's own, and run is that of its Config.
	token, run string
	router     *router
}

// idleTimeout is longer than the SDKs keep a connection, so that no request meets its end. It also
// applies before the first request, because they open spare connections during a burst.
const idleTimeout = 15 * time.Minute

// Listen opens the address. The cluster's token may be empty; see access.Tokens. A domain that
// ends in ":0" gets the port that was opened.
func Listen(cfg Config, cluster client.Config, log *slog.Logger) (*Listener, error) {
	secret, err := cfg.secret()
	if err := errors.Join(err, cfg.checkDomain(cluster.Endpoint)); err != nil {
		return nil, err
	}
	hostbind.Register(log, hostbind.InConfig(cfg)...)
	l, scheme := &Listener{server: &http.Server{ReadHeaderTimeout: idleTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: 64 << 10, Protocols: new(http.Protocols),
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug), HTTP2: &http.HTTP2Config{MaxConcurrentStreams: 4096}}}, "http://"
	l.server.Protocols.SetHTTP1(true)
	l.server.Protocols.SetHTTP2(true)
	l.server.Protocols.SetUnencryptedHTTP2(true)
	if cfg.CertFile != "" {
		cert, err := tls.LoadX509KeyPair(cfg.CertFile, cfg.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("cert_file and key_file: %w", err)
		}
		l.server.TLSConfig, scheme = &tls.Config{Certificates: []tls.Certificate{cert}}, "https://"
	}
	own := cluster.Token
	cluster.Token = "none" // so that a call without its caller's token is refused
	if l.api, err = client.New(cluster); err != nil {
		return nil, err
	}
	if l.socket, err = net.Listen("tcp", cfg.Listen); err != nil {
		return nil, fmt.Errorf("listen: %w; choose another address", err)
	}
	if host, port, _ := net.SplitHostPort(cfg.Domain); port == "0" {
		cfg.Domain = fmt.Sprintf("%s:%d", host, l.socket.Addr().(*net.TCPAddr).Port)
	}
	life, stop := context.WithCancel(origin.With(context.Background(), origin.Origin{Via: origin.E2B}))
	l.faults, l.stopReports, l.token, l.run = instanceio.NewReporter(life, l.api.History, log), stop, own, cfg.Run
	l.router = newRouter(cfg.Config, &protocol.Monitor{API: l.api, Faults: l.faults}, protocol.NewSealer(secret), own, log)
	if l.router.sandboxes.Host, err = reverse.Open(bearer.With(life, own), l.api, reverse.ForWrapper(cfg.HostPorts, log)); err != nil {
		stop()
		_ = l.socket.Close()
		return nil, err
	}
	waits := &instanceio.WaitLog{Log: log, Subject: "sandboxes"}
	l.URL, l.server.Handler = scheme+l.socket.Addr().String(), panics.Handler(log, waits.Handler(l.router))
	return l, nil
}

func newRouter(cfg protocol.Config, monitor *protocol.Monitor, sealer protocol.Sealer, own string, log *slog.Logger) *router {
	api := monitor.API
	r := &router{cfg: cfg, api: api, monitor: monitor, tokens: access.New(sealer, api, own), keyed: newMux(), open: http.NewServeMux(), envd: newMux(), interpreter: newMux()}
	r.sandboxes = sandboxes.Mount(r.keyed, r.envd, monitor, cfg, r.tokens)
	interpreter.Mount(r.interpreter, api)
	process.Mount(r.envd, api)
	files.Mount(r.envd, api)
	templates.Mount(r.keyed, r.open, api, cfg, sealer, log)
	return r
}

// newMux names the routes that it does not have.
func newMux() *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("/", protocol.Handler(func(_ http.ResponseWriter, r *http.Request) error {
		return protocol.Errorf(http.StatusNotImplemented, "%.10s %.200s is not supported by Skerry; docs/reference/e2b-api.md lists what is", r.Method, r.URL.Path)
	}))
	return mux
}

// shutdownGrace is the time that requests in flight get to finish.
const shutdownGrace = 5 * time.Second

// WarnIfUnreachable tries the coordinators once.
func (l *Listener) WarnIfUnreachable(ctx context.Context, log *slog.Logger) {
	doer, base, _ := l.api.Connection()
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, base+"/healthz", nil) // the client has checked the URL
	res, err := doer.Do(req)
	if err == nil {
		_ = res.Body.Close()
	} else if ctx.Err() == nil {
		log.WarnContext(ctx, "no coordinator responds; check SKERRY_ENDPOINT and SKERRY_CA_FILE", "err", err)
	}
}

// Serve runs until ctx ends. Commands continue after that, and their clients can reconnect.
func (l *Listener) Serve(ctx context.Context) (err error) {
	defer l.api.Close()
	defer l.stopReports()
	closed := make(chan struct{})
	defer context.AfterFunc(ctx, func() {
		defer close(closed)
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
		defer cancel()
		_ = errors.Join(l.server.Shutdown(grace), l.server.Close(), l.faults.Flush(grace))
	})()
	if l.server.TLSConfig != nil {
		err = l.server.ServeTLS(l.socket, "", "")
	} else {
		err = l.server.Serve(l.socket)
	}
	if errors.Is(err, http.ErrServerClosed) {
		<-closed
		return nil
	}
	return err
}

// Key returns a token in the form that all versions of the SDKs accept.
func Key(token string) string { return keyPrefix + hex.EncodeToString([]byte(token)) }
