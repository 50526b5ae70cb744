package egress

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"

	bodies "skerry.internal/internal/base/relay"
	"skerry.internal/internal/telemetry/panics"
)

// relay passes the requests in a terminated tunnel to its server. The client's connection and
// the server's belong together, so either side sees the other close, as it does in any tunnel.
type relay struct {
	x      *exchange
	target target
	proxy  httputil.ReverseProxy

	// serving is held during a request, which may write to x.
	serving sync.Mutex
}

var errServerClosed = errors.New("the server has closed the connection")

// serve returns when the client's connection has ended.
func (r *relay) serve(ctx context.Context, client, server net.Conn) {
	quiet := slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	front := &http.Server{Handler: panics.Handler(r.x.s.g.log, r), ErrorLog: quiet, ReadHeaderTimeout: r.x.policy.IdleTimeout, MaxHeaderBytes: maxHeadBytes,
		DisableGeneralOptionsHandler: true, BaseContext: func(net.Listener) context.Context { return ctx }}
	back := newSingle(server, func() { front.SetKeepAlivesEnabled(false) })
	transport := &http.Transport{DisableCompression: true, MaxConnsPerHost: 1, MaxResponseHeaderBytes: maxHeadBytes,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return back.take() }}
	defer transport.CloseIdleConnections()
	r.proxy = httputil.ReverseProxy{Transport: transport, FlushInterval: -1, ErrorLog: quiet, ModifyResponse: adjustResponse, ErrorHandler: r.fail}
	_ = front.Serve(newSingle(client, func() {})) // its error is the connection's end
	r.serving.Lock()
	defer r.serving.Unlock()
	if over := r.x.s.passedLimit(r.x.policy); over != nil {
		r.x.ended(over)
	}
}

// ServeHTTP implements http.Handler.
func (r *relay) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	r.serving.Lock()
	defer r.serving.Unlock()
	added, err := r.judge(req)
	if err != nil {
		r.fail(w, req, err)
		return
	}
	w.Header()["Content-Type"] = nil // or else net/http guesses one
	proxy := r.proxy
	proxy.Rewrite = func(p *httputil.ProxyRequest) { r.rewrite(p, added) }
	complete := false
	defer func() { // the proxy aborts with a panic if a body breaks off
		if !complete {
			r.x.reason = reasonBroken
		}
	}()
	bodies.Handler(&proxy).ServeHTTP(w, req)
	complete = true
}

// judge returns the headers to add to a request that may pass.
func (r *relay) judge(req *http.Request) ([]field, error) {
	if err := r.target.sameHost(req.Host, r.target.port); err != nil {
		return nil, deny(reasonHost, "%v", err)
	}
	// TRACE would echo the headers, and another protocol could carry requests that nobody checks.
	upgrade := strings.Join(req.Header.Values("Upgrade"), ",")
	switch method := strings.ToUpper(req.Method); {
	case method == http.MethodTrace || method == http.MethodConnect:
		return nil, refusalOf(errors.New(method + " is not served"))
	case !strings.HasPrefix(req.URL.RequestURI(), "/"):
		return nil, refusalOf(errors.New("the request's target is not a path"))
	case upgrade != "" && !strings.EqualFold(upgrade, "websocket"):
		req.Header.Del("Upgrade")
	}
	return r.x.policy.addHeaders(r.target, true, nil)
}

// rewrite runs after the hop-by-hop headers are removed, so Connection cannot remove what it adds.
func (r *relay) rewrite(p *httputil.ProxyRequest, added []field) {
	out := p.Out
	out.URL.Scheme, out.URL.Host, out.URL.User = "http", r.target.String(), nil // the connection has its TLS already
	out.URL.RawQuery, out.Host, out.Trailer = p.In.URL.RawQuery, strings.TrimSuffix(r.target.String(), ":443"), nil
	out.Header.Del("Expect")
	for _, f := range added {
		maps.DeleteFunc(out.Header, func(name string, _ []string) bool { return sameHeader(name, f.name) })
		out.Header.Set(f.name, f.value)
	}
}

func adjustResponse(res *http.Response) error {
	res.Header.Del("Skerry-Egress") // only the gateway speaks for itself
	if res.Close {
		res.Header.Set("Connection", "close")
	}
	return checkNames(res.Header)
}

// fail ends the connection with the gateway's own response.
func (r *relay) fail(w http.ResponseWriter, req *http.Request, err error) {
	left := req.Context().Err() != nil
	client, _, hijackErr := http.NewResponseController(w).Hijack()
	if hijackErr != nil {
		r.x.ended(err)
		return
	}
	defer func() { _ = client.Close() }()
	// Clients repeat a request if a reused connection closes without a response.
	if !left && !errors.Is(err, errServerClosed) {
		r.x.answerFailure(client, err)
	}
}

// single is a listener, or the source of a dialer, that has one connection.
type single struct {
	conns  chan net.Conn
	addr   net.Addr
	closed chan struct{}
}

func newSingle(c net.Conn, onClose func()) *single {
	s := &single{conns: make(chan net.Conn, 1), addr: c.LocalAddr(), closed: make(chan struct{})}
	s.conns <- notifyingConn{c, sync.OnceFunc(func() { close(s.closed); onClose() })}
	close(s.conns)
	return s
}

func (s *single) take() (net.Conn, error) {
	if c, ok := <-s.conns; ok {
		return c, nil
	}
	return nil, errServerClosed
}

// Accept implements net.Listener. The second call waits until the connection is closed.
func (s *single) Accept() (net.Conn, error) {
	if c, ok := <-s.conns; ok {
		return c, nil
	}
	<-s.closed
	return nil, io.EOF
}

// Close implements net.Listener.
func (s *single) Close() error { return nil }

// Addr implements net.Listener.
func (s *single) Addr() net.Addr { return s.addr }

type notifyingConn struct {
	net.Conn
	closed func()
}

// Close implements net.Conn.
func (c notifyingConn) Close() error {
	err := c.Conn.Close()
	c.closed()
	return err
}
