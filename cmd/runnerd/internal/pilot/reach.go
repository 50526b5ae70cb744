package pilot

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"skerry.internal/internal/base/pause"
)

const (
	// reachLimit is how long a pilot looks for a route to a coordinator.
	reachLimit = 10 * time.Second
	// attemptLimit leaves time to ask a second name server.
	attemptLimit = 12 * time.Second
	// headStart is the delay between the attempts at two endpoints.
	headStart = 250 * time.Millisecond
)

// Reach returns an endpoint that responds, and prefers earlier ones. The transport must accept only this cluster's coordinators.
// It gives up after reachLimit, unless another host refuses the connection. Its coordinator may
// be restarting, which should not cost the job its allocation, so Reach then continues until ctx ends.
func (j Job) Reach(ctx context.Context, transport http.RoundTripper, endpoints func() []string) (string, error) {
	began := time.Now()
	for {
		all := endpoints()
		errs := contactAll(ctx, transport, all)
		if i := slices.Index(errs, nil); i >= 0 {
			return all[i], nil
		}
		hopeless := time.Since(began) >= reachLimit && !slices.ContainsFunc(errs, refusedByOtherHost)
		if hopeless || !pause.For(ctx, time.Second) {
			// The remedy is first, because the provisioner quotes only the start.
			return "", fmt.Errorf("this node reaches no coordinator; %s. It tried %w", j.NetworkRemedy, errors.Join(errs...))
		}
	}
}

// contactAll returns each endpoint's error. The first response cancels the other attempts.
func contactAll(ctx context.Context, transport http.RoundTripper, endpoints []string) []error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make([]error, len(endpoints))
	var attempts sync.WaitGroup
	for i, endpoint := range endpoints {
		attempts.Go(func() {
			pause.For(ctx, time.Duration(i)*headStart)
			if err := contact(ctx, transport, endpoint); err != nil {
				errs[i] = fmt.Errorf("%s (%w)", endpoint, err)
				return
			}
			cancel()
		})
	}
	attempts.Wait()
	return errs
}

func contact(ctx context.Context, transport http.RoundTripper, endpoint string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, attemptLimit, errors.New("no response"))
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, endpoint, nil)
	if err != nil {
		return err
	}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	return res.Body.Close()
}

// refusedByOtherHost excludes this node's addresses, because all hosts can have the same one, as on Docker's bridge.
func refusedByOtherHost(err error) bool {
	dial, ok := errors.AsType[*net.OpError](err)
	if !ok || !errors.Is(err, syscall.ECONNREFUSED) {
		return false
	}
	target, ok := dial.Addr.(*net.TCPAddr)
	if !ok || target.IP.IsLoopback() {
		return false
	}
	own, _ := net.InterfaceAddrs() // without them, the pilot only waits longer
	return !slices.ContainsFunc(own, func(address net.Addr) bool {
		n, ok := address.(*net.IPNet)
		return ok && n.IP.Equal(target.IP)
	})
}
