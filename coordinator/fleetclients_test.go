package coordinator

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"

	"skerry.internal/coordinator/coordinatortest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/link"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// fleetURL is for clients whose HTTP client is a fleet, which replaces the host.
const fleetURL = "https://fleet.invalid"

// Do sends a request to the node that has run longest, as a load balancer might. It does not retry.
func (f *fleet) Do(req *http.Request) (*http.Response, error) {
	address := f.clientsAddress()
	if address == "" {
		return nil, &net.OpError{Op: "dial", Err: errors.New("no coordinator runs")}
	}
	req = req.Clone(req.Context())
	req.URL.Host, req.Host = address, address
	return f.shared.Do(req)
}

// clientsAddress returns the address that Do calls, or "".
func (f *fleet) clientsAddress() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.serving) == 0 {
		return ""
	}
	return f.serving[0]
}

func (f *fleet) setServing(address string, serves bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.serving = slices.DeleteFunc(f.serving, func(other string) bool { return other == address })
	if serves {
		f.serving = append(f.serving, address)
	}
}

// instancesAs is a caller's client of instances, which outlives any node.
func (f *fleet) instancesAs(token string) instanceAPI {
	return instanceAPI{rpc.NewInstanceServiceClient(bearer{f, token}, fleetURL), f.t}
}

// attach starts a runner and waits until it is up. It dials the given endpoints, or else those of
// all nodes. Its network is cut by its name. After stop it can be attached again, with what it had.
func (f *fleet) attach(r *coordinatortest.Runner, endpoints ...string) (stop func()) {
	f.t.Helper()
	name := r.Info.GetName()
	token := f.mustToken(skerryv1.RoleRunner, name)
	if len(endpoints) == 0 {
		endpoints = f.endpoints()
	}
	trust := (&cluster{Coordinator: f.leader().Coordinator, t: f.t}).trust()
	cfg := link.RunConfig{Dial: f.dialer(name), Name: name, Endpoints: endpoints, Token: func() (string, error) { return token, nil }, TLS: trust}
	stop = f.background(func(ctx context.Context) error {
		return link.Run(ctx, cfg, r.Handler(ctx), slog.New(slog.DiscardHandler))
	})
	f.awaitRunner(name)
	return stop
}

// background runs a daemon until stop, or until the test ends.
func (f *fleet) background(run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			f.t.Error(err)
		}
	})
	f.t.Cleanup(stop)
	return stop
}

func (f *fleet) awaitRunner(name string) {
	f.t.Helper()
	waittest.Until(f.t, "runner "+name+" up", func() bool {
		leader := f.leader()
		return leader.links.Get(name) != nil && leader.state.Read().Runner(name).GetState() == skerryv1.RunnerUp
	})
}
