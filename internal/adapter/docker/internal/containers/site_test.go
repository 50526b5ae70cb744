package containers

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/docker/internal/hostmounts"
	"skerry.internal/internal/adapter/docker/internal/images"
	"skerry.internal/internal/adapter/docker/internal/networks"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	v1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	testLease = time.Minute
	// pipeURL is never dialed.
	pipeURL = "http://127.0.0.1:0"
)

// pipes is a listener in memory, so that synctest knows when its users are idle.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (p pipes) Addr() net.Addr { return &net.UnixAddr{} }

func (p pipes) Close() error {
	close(p.closed)
	return nil
}

func (p pipes) Accept() (net.Conn, error) {
	select {
	case conn := <-p.conns:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

// serverEnd lets a hijacked connection end its output. These clients send no input.
type serverEnd struct{ net.Conn }

func (c serverEnd) CloseWrite() error { return c.Close() }

func (p pipes) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case p.conns <- serverEnd{far}:
		return near, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func serveInMemory(ctx context.Context, h http.Handler) *http.Client {
	p := pipes{make(chan net.Conn), make(chan struct{})}
	server := &http.Server{Handler: protocol.KeepAlive(h), ConnContext: protocol.WithConn}
	go server.Serve(p)
	context.AfterFunc(ctx, func() { server.Close() })
	return &http.Client{Transport: &http.Transport{DialContext: p.dial}}
}

// site is a listener in front of a fakeCluster, in synctest's virtual time. Its methods return when
// both are idle. They act on the container "box", and on the newest execution.
type site struct {
	t       *testing.T
	cluster *fakeCluster
	api     *client.Client
	dir     string
	lease   time.Duration
	// userAgent is that of later requests.
	userAgent string
	docker    *http.Client
	cancel    context.CancelFunc
}

func inSite(t *testing.T, test func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, cluster: &fakeCluster{changed: make(chan struct{}), runners: []*v1.Runner{{Name: "node"}}}, lease: testLease, dir: t.TempDir()}
		var err error
		s.api, err = client.New(client.Config{Endpoint: pipeURL, Token: "token"})
		s.must(err)
		conn, plain := serveInMemory(t.Context(), s.cluster.handler()), connect.WithAcceptCompression("gzip", nil, nil)
		s.api.Images = rpc.NewImageServiceClient(conn, pipeURL, plain)
		s.api.Instances = rpc.NewInstanceServiceClient(conn, pipeURL, plain)
		s.api.Executions = rpc.NewExecutionServiceClient(conn, pipeURL, plain)
		s.api.History = rpc.NewInstanceHistoryServiceClient(conn, pipeURL, plain)
		s.api.Runners = rpc.NewRunnerServiceClient(conn, pipeURL, plain)
		s.listen()
		defer s.closeListener()
		test(s)
	})
}

func runInSite(t *testing.T, name string, test func(*site)) {
	t.Run(name, func(t *testing.T) { inSite(t, test) })
}

// listen starts a listener, which continues the state of any earlier one.
func (s *site) listen() {
	ctx, cancel := context.WithCancel(s.t.Context())
	s.cancel = cancel
	table := &Table{}
	cluster := &protocol.Cluster{API: s.api, Network: "mirror", Events: &protocol.Events{}, Log: slog.New(slog.NewTextHandler(s.t.Output(), nil))}
	cluster.Faults = instanceio.NewReporter(ctx, s.api.History, cluster.Log)
	nets, err := networks.Open(cluster, filepath.Join(s.dir, "networks"), table.Members)
	s.must(err)
	s.must(table.Open(ctx, Config{Cluster: cluster, Dir: filepath.Join(s.dir, "containers"), Lease: s.lease,
		Images: images.New(cluster, table.ImageUsers), Networks: nets, Binds: &hostmounts.Policy{}}))
	mux := http.NewServeMux()
	mux.Handle("GET /events", protocol.Handler(cluster.Events.Serve))
	for pattern, h := range table.Routes() {
		mux.Handle(pattern, h)
	}
	s.docker = serveInMemory(ctx, mux)
	synctest.Wait()
}

func (s *site) closeListener() {
	s.cancel()
	synctest.Wait()
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// equal compares printed forms.
func (s *site) equal(what string, got, want any) {
	s.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.t.Fatalf("%s: got %q, want %q", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

func (s *site) contains(text, part string) {
	s.t.Helper()
	if !strings.Contains(text, part) {
		s.t.Fatalf("%q lacks %q", text, part)
	}
}

type response struct {
	status int
	body   string
	err    error
}

// send does not wait for the response. In a route, @ stands for the container's path.
func (s *site) send(route, body string) <-chan response {
	return s.sendUntil(s.t.Context(), route, body)
}

func (s *site) sendUntil(ctx context.Context, route, body string) <-chan response {
	method, path, _ := strings.Cut(strings.Replace(route, "@", "/containers/box", 1), " ")
	req, err := http.NewRequestWithContext(ctx, method, pipeURL+path, strings.NewReader(body))
	s.must(err)
	req.Header.Set("User-Agent", s.userAgent)
	done, docker := make(chan response, 1), s.docker
	go func() {
		res, err := docker.Do(req)
		if err != nil {
			done <- response{err: err}
			return
		}
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		done <- response{res.StatusCode, string(text), err}
	}()
	synctest.Wait()
	return done
}

// receive returns the body of a response, which must have the status.
func (s *site) receive(pending <-chan response, status int) string {
	s.t.Helper()
	var res response
	select {
	case res = <-pending:
	case <-time.After(10 * testLease):
		s.t.Fatal("no response")
	}
	synctest.Wait()
	s.must(res.err)
	s.equal("status with "+res.body, res.status, status)
	return res.body
}

func (s *site) call(route, body string, status int) string {
	s.t.Helper()
	return s.receive(s.send(route, body), status)
}

func decode[T any](s *site, text string) (value T) {
	s.t.Helper()
	s.must(json.Unmarshal([]byte(text), &value))
	return value
}

// createBody takes further members of the JSON object.
func createBody(members ...string) string {
	return "{" + strings.Join(append([]string{`"Image":"app"`}, members...), ",") + "}"
}

func (s *site) create(members ...string) {
	s.t.Helper()
	s.call("POST /containers/create?name=box", createBody(members...), http.StatusCreated)
}

func (s *site) do(action string) {
	s.t.Helper()
	s.call("POST @/"+action, "", http.StatusNoContent)
}

func (s *site) run(members ...string) {
	s.t.Helper()
	s.create(members...)
	s.do("start")
}

func (s *site) inspect() container.InspectResponse {
	s.t.Helper()
	return decode[container.InspectResponse](s, s.call("GET @/json", "", http.StatusOK))
}

// wantState takes the status and the exit code, or "removed".
func (s *site) wantState(want string) {
	s.t.Helper()
	if want == "removed" {
		s.call("GET @/json", "", http.StatusNotFound)
		return
	}
	state := s.inspect().State
	s.equal("state", fmt.Sprint(state.Status, " ", state.ExitCode), want)
}

// wantInstances takes the states of those that are not deleted.
func (s *site) wantInstances(want string) {
	s.t.Helper()
	var states []string
	s.onCluster(func(c *fakeCluster) {
		for _, in := range c.instances {
			if !in.deleted {
				states = append(states, in.State)
			}
		}
	})
	s.equal("instances", strings.Join(states, " "), want)
}

func (s *site) wantExecutions(want int) {
	s.t.Helper()
	var got int
	s.onCluster(func(c *fakeCluster) { got = len(c.executions) })
	s.equal("executions", got, want)
}

func (s *site) wantEvents(want string) {
	s.t.Helper()
	var actions []string
	for line := range strings.Lines(s.call("GET /events?until=0s", "", http.StatusOK)) {
		if m := decode[events.Message](s, line); m.Type == events.ContainerEventType {
			actions = append(actions, string(m.Action))
		}
	}
	s.equal("events", strings.Join(actions, ", "), want)
}

func (s *site) onCluster(f func(*fakeCluster)) {
	s.cluster.locked(func() { f(s.cluster) })
	synctest.Wait()
}

func (s *site) end(v *v1.Verdict) {
	s.onCluster(func(c *fakeCluster) { c.end(c.newest(), v) })
}

func (s *site) write(stream, text string) {
	s.onCluster(func(c *fakeCluster) {
		x := c.newest()
		x.log = append(x.log, &v1.LogRecord{Cursor: x.size, Stream: stream, Data: []byte(text), Time: timestamppb.Now()})
		x.size += uint64(len(text))
		c.notify()
	})
}

// advance moves the virtual clock.
func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}
