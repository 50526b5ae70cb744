// Package toolkit is the part of a tool worker that talks to runnerd.
package toolkit

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"runtime/debug"
	"strconv"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/telemetry/panics"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Worker serves one agent. Its working directory is private and kept between runs.
type Worker struct {
	// Endpoint is the URL of the coordinator's API, if the worker may reach it.
	Endpoint string
	// HTTP sends every request through the egress gateway.
	HTTP *http.Client

	tools    map[string]handler
	statuses sync.Map // by fingerprint; see Report

	mu      sync.Mutex
	busy    int
	onIdle  func()        // called with mu held
	changed chan struct{} // signals a change of busy
	clients map[string]*client.Client
}

// Settings decodes the worker's part of the runner's configuration.
func (w *Worker) Settings(into any) error {
	return json.Unmarshal([]byte(os.Getenv(toolspec.SettingsEnv)), into)
}

// API returns a client for a credential or token. It need not be closed.
func (w *Worker) API(token string) *client.Client {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c := w.clients[token]; c != nil {
		return c
	}
	if w.clients == nil || len(w.clients) >= 32 {
		for _, c := range w.clients {
			c.Close() // only its idle connections
		}
		w.clients = map[string]*client.Client{}
	}
	c, err := client.New(client.Config{Endpoint: w.Endpoint, Token: token})
	if err != nil {
		panic(err) // the tool's definition lacks api
	}
	w.clients[token] = c
	return c
}

// Go runs work in the background. The worker stays alive until it returns.
func (w *Worker) Go(work func(context.Context)) {
	w.count(1)
	go func() {
		defer w.count(-1)
		work(context.Background())
	}()
}

func (w *Worker) count(change int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.busy += change; w.busy == 0 && w.onIdle != nil {
		w.onIdle()
	}
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// Serve runs a worker. The process exits when it has no request or background work.
func Serve(setup func(*Worker) error) error {
	calls, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: toolspec.Port})
	if err != nil {
		return err
	}
	api, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return err
	}
	go relay(api)
	// ProxyFromEnvironment would bypass the gateway for a service on the host's loopback.
	gateway := func(*http.Request) (*url.URL, error) { return url.Parse(os.Getenv("https_proxy")) }
	w := &Worker{Endpoint: "http://" + api.Addr().String(), busy: 1, onIdle: func() { os.Exit(0) }, changed: make(chan struct{}, 1),
		HTTP: &http.Client{Transport: &http.Transport{Proxy: gateway, ForceAttemptHTTP2: true, IdleConnTimeout: time.Minute}}}
	if err := setup(w); err != nil {
		return err
	}
	return (&http.Server{Handler: panics.Handler(nil, w.handler()), ReadHeaderTimeout: time.Minute, ConnState: w.countRequests()}).Serve(calls)
}

// countRequests counts a request until its response is sent, which is after its handler returns.
func (w *Worker) countRequests() func(net.Conn, http.ConnState) {
	var active sync.Map
	return func(c net.Conn, now http.ConnState) {
		if now == http.StateActive {
			active.Store(c, true)
			w.count(1)
		} else if _, was := active.LoadAndDelete(c); was {
			w.count(-1)
		}
	}
}

func (w *Worker) handler() http.Handler {
	started := sync.OnceFunc(func() { w.count(-1) })
	time.AfterFunc(30*time.Second, started) // the daemon may have gone
	calls := connect.NewUnaryHandler(skerryv1connect.ToolServiceCallWorkerProcedure, w.serveCall, connect.WithRecover(recovered))
	return http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		started()
		if r.URL.Path != toolspec.HoldPath {
			calls.ServeHTTP(out, r)
			return
		}
		for r.Context().Err() == nil {
			_, _ = out.Write([]byte{w.state()}) // a failure ends the request
			_ = http.NewResponseController(out).Flush()
			select {
			case <-w.changed:
			case <-r.Context().Done():
			}
		}
	})
}

// recovered passes a panic to runnerd, because a worker has no metrics and its log is removed with it.
func recovered(_ context.Context, _ connect.Spec, _ http.Header, value any) error {
	return panicError(value)
}

func panicError(value any) error {
	err := connect.NewError(connect.CodeInternal, errors.New("the tool failed because of a bug in Skerry"))
	err.Meta().Set(toolspec.PanicHeader, strconv.QuoteToASCII(fmt.Sprintf("%.500s\n%s", fmt.Sprint(value), debug.Stack())))
	return err
}

// state does not count the request that holds the worker.
func (w *Worker) state() byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.busy > 1 {
		return toolspec.Busy
	}
	return toolspec.Idle
}

// relay connects a loopback port to the API socket, for clients that need a URL.
func relay(ln net.Listener) {
	for {
		near, err := ln.Accept()
		if err != nil {
			return
		}
		far, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: toolspec.APISocket})
		if err != nil {
			_ = near.Close()
			continue
		}
		pass := func(to, from net.Conn) {
			_, _ = io.Copy(to, from)
			_ = to.Close()
		}
		go pass(near, far)
		go pass(far, near)
	}
}
