package imagetest

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"skerry.internal/internal/testkit/suitetest"
)

// Fault is a way in which a registry fails for a while.
type Fault string

// The faults.
const (
	NoFault Fault = ""
	// Refuse closes the port, and Reset each connection.
	Refuse Fault = "refuse"
	Reset  Fault = "reset"
	// Unavailable is 503. Throttle is 429, to which RetryAfter adds that header.
	Unavailable Fault = "unavailable"
	Throttle    Fault = "throttle"
	RetryAfter  Fault = "retry-after"
	// NoTokens demands a token from a service that returns 429.
	NoTokens Fault = "no-tokens"
	// CutBlobs ends the connection after half of each requested range.
	CutBlobs Fault = "cut-blobs"
)

// Faults lists all but NoFault.
var Faults = []Fault{Refuse, Reset, Unavailable, Throttle, RetryAfter, NoTokens, CutBlobs}

// FaultyRegistry is a public Registry behind a proxy that fails on request.
type FaultyRegistry struct {
	Registry
	t     testing.TB
	proxy http.Handler
	fault atomic.Value

	mu     sync.Mutex
	server *http.Server // nil during Refuse
}

// StartFaultyRegistry starts one without a fault.
func StartFaultyRegistry(t testing.TB) *FaultyRegistry {
	t.Helper()
	r := &FaultyRegistry{Registry: StartRegistry(t, false), t: t}
	r.proxy = httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: r.Host})
	r.Host = suitetest.FreeAddress(t)
	r.Set(NoFault)
	t.Cleanup(func() { r.Set(Refuse) })
	return r
}

// Set replaces the fault. Any goroutine may call it.
func (r *FaultyRegistry) Set(f Fault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fault.Store(f)
	switch {
	case f == Refuse && r.server != nil:
		_ = r.server.Close()
		r.server = nil
	case f != Refuse && r.server == nil:
		listener, err := new(net.ListenConfig).Listen(context.Background(), "tcp", r.Host)
		if err != nil {
			r.t.Error(err)
			return
		}
		server := &http.Server{Handler: http.HandlerFunc(r.serve), ReadHeaderTimeout: time.Minute}
		r.server = server
		go func() { _ = server.Serve(listener) }()
	}
}

func (r *FaultyRegistry) serve(w http.ResponseWriter, req *http.Request) {
	switch f := r.fault.Load(); {
	case f == Reset:
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_ = conn.(*net.TCPConn).SetLinger(0)
			_ = conn.Close()
		}
	case f == Unavailable:
		w.WriteHeader(http.StatusServiceUnavailable)
	case f == Throttle, req.URL.Path == "/token":
		w.WriteHeader(http.StatusTooManyRequests)
	case f == RetryAfter:
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusTooManyRequests)
	case f == NoTokens:
		w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Bearer realm="http://%s/token"`, r.Host))
		w.WriteHeader(http.StatusUnauthorized)
	case f == CutBlobs && strings.Contains(req.URL.Path, "/blobs/"):
		whole := httptest.NewRecorder()
		r.proxy.ServeHTTP(whole, req)
		maps.Copy(w.Header(), whole.Header())
		w.WriteHeader(whole.Code)
		_, _ = w.Write(whole.Body.Next(whole.Body.Len() / 2))
	default:
		r.proxy.ServeHTTP(w, req)
	}
}
