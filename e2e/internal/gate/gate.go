// Package gate is a proxy between a test's clients and its cluster. It holds each call while a hook
// changes the cluster, so the clients need not know that anything happened.
package gate

import (
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"sync"
	"sync/atomic"
	"time"

	"skerry.internal/internal/base/earlyresponse"
)

// Gate passes calls from several listeners through one hook.
type Gate struct {
	// Mutex is held while the hook runs. Whoever holds it keeps new calls waiting.
	sync.Mutex
	// Hook may change the request. If it fails, the call's connection is broken.
	Hook func(*http.Request) error
	// Standing reports whether a call stays open in the background, and so does not count as in flight. It is optional.
	Standing func(*http.Request) bool

	inFlight atomic.Int64
}

// Idle reports whether no call is in flight. Only the hook can rely on the result.
func (g *Gate) Idle() bool {
	// A client can have its response, and make the next call, just before the handler has returned.
	const handlerLag = 200 * time.Millisecond
	deadline := time.Now().Add(handlerLag)
	for g.inFlight.Load() > 0 && time.Now().Before(deadline) {
		time.Sleep(time.Millisecond)
	}
	return g.inFlight.Load() == 0
}

// Target is a server that speaks HTTP/1 and HTTP/2 without TLS.
type Target struct {
	Address string
	// Starting reports whether a refused connection is worth repeating. It is optional.
	Starting func() bool
}

func (t Target) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	for {
		conn, err := new(net.Dialer).DialContext(ctx, network, t.Address)
		if err == nil || ctx.Err() != nil || t.Starting == nil || !t.Starting() {
			return conn, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Serve forwards a listener's calls until stop closes it and its connections.
func (g *Gate) Serve(l net.Listener, to Target) (stop func()) {
	quiet := log.New(io.Discard, "", 0)
	transport := newTransport(to)
	proxy := &httputil.ReverseProxy{Transport: transport, FlushInterval: -1, ErrorLog: quiet,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = to.Address
			r.Out.URL.RawQuery = r.In.URL.RawQuery
			for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
				if values, found := r.In.Header[name]; found {
					r.Out.Header[name] = values
				}
			}
		},
		// The client sees a broken connection, as it would without the gate.
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}
	server := &http.Server{Handler: g.handler(proxy), ErrorLog: quiet, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = server.Serve(l) }() // it returns when stop is called
	return func() {
		_ = l.Close() // Serve may not have begun
		_ = server.Close()
	}
}

func (g *Gate) handler(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		counts := g.Standing == nil || !g.Standing(r)
		if err := g.admit(r, counts); err != nil {
			panic(http.ErrAbortHandler)
		}
		if counts {
			defer g.inFlight.Add(-1)
		}
		serveFullDuplex(next, w, r)
	}
}

func (g *Gate) admit(r *http.Request, counts bool) error {
	g.Lock()
	defer g.Unlock()
	if err := g.Hook(r); err != nil {
		return err
	}
	if counts {
		g.inFlight.Add(1)
	}
	return nil
}

// transport keeps each call's version of HTTP. It reuses no connection, because the server may have restarted.
type transport struct {
	http1 http.RoundTripper
	http2 *http.Transport
}

func newTransport(to Target) transport {
	t := transport{
		// Without keep-alive, a server that refuses an upload closes the connection immediately.
		http1: earlyresponse.Keep(&http.Transport{DialContext: to.dial, DisableCompression: true, DisableKeepAlives: true}),
		http2: &http.Transport{DialContext: to.dial, DisableCompression: true, DisableKeepAlives: true, Protocols: new(http.Protocols)},
	}
	t.http2.Protocols.SetUnencryptedHTTP2(true)
	return t
}

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.ProtoMajor != 2 {
		return t.http1.RoundTrip(r)
	}
	if r.Body != nil {
		r.Body = interruptible(r.Body)
	}
	// Concurrent calls on one transport can take each other's connection, and a call with a body is not repeated.
	return t.http2.Clone().RoundTrip(r)
}

// interruptible returns a body whose Close ends a Read that waits. Without that, a stream that the server
// has ended stays open until its client sends again.
func interruptible(body io.Reader) io.ReadCloser {
	r, w := io.Pipe()
	go func() {
		_, err := io.Copy(w, body)
		w.CloseWithError(err)
	}()
	return r
}
