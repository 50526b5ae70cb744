package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// probeInterval is the silence after which another probe is sent.
	probeInterval = 500 * time.Millisecond
	// longSilence is tolerated when giving up would fail the call.
	longSilence = 10 * time.Second
	// shortSilence is tolerated when the call can continue elsewhere.
	shortSilence = time.Second
	// finalSilence is tolerated when no other endpoint responds either.
	finalSilence = 30 * time.Second
)

var (
	errNotReady = errors.New("not ready")
	errSilent   = errors.New("the endpoint does not respond")
)

type endpoint struct {
	index int
	url   *url.URL
	via   http.RoundTripper
	heard atomic.Pointer[time.Time]
}

func (e *endpoint) responded() { e.heard.Store(new(time.Now())) }

func (e *endpoint) silence() time.Duration {
	return time.Since(*cmp.Or(e.heard.Load(), &time.Time{}))
}

// probe accepts any status below 500, since a proxy may not route /readyz.
func (e *endpoint) probe(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, e.url.String()+"/readyz", nil)
	if err != nil {
		return err
	}
	res, err := e.via.RoundTrip(req)
	if err != nil {
		return explain(ctx, err)
	}
	_, _ = io.CopyN(io.Discard, res.Body, 4<<10) // so that the call reuses the connection
	_ = res.Body.Close()
	e.responded()
	if res.StatusCode >= http.StatusInternalServerError {
		return errNotReady
	}
	return nil
}

// explain replaces the error of a request that was abandoned for its silence.
func explain(ctx context.Context, err error) error {
	if errors.Is(context.Cause(ctx), errSilent) {
		return errSilent
	}
	return err
}

type probeResult struct {
	from *endpoint
	err  error
}

// firstReady probes the endpoints in order, starting the next probe when one
// fails or stays silent for probeInterval. If none is ready, one that responds
// is used: it waits for a leader or explains the failure.
func firstReady(ctx context.Context, order []*endpoint) (*endpoint, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, longSilence, errSilent)
	defer cancel()
	results := make(chan probeResult, len(order))
	var unready *endpoint
	var failures probeErrors
	for started := 0; len(failures) < len(order); {
		if started < len(order) {
			e := order[started]
			started++
			go func() { results <- probeResult{e, e.probe(ctx)} }()
		}
		select {
		case r := <-results:
			if r.err == nil {
				return r.from, nil
			}
			failures = append(failures, fmt.Errorf("%s: %w", r.from.url, r.err))
			if errors.Is(r.err, errNotReady) {
				unready = r.from
			}
		case <-time.After(probeInterval):
			if unready != nil && started == len(order) {
				return unready, nil
			}
		}
	}
	if unready != nil {
		return unready, nil
	}
	return nil, failures
}

// probeErrors says on one line why each endpoint failed.
type probeErrors []error

func (p probeErrors) Error() string {
	return strings.ReplaceAll(errors.Join(p...).Error(), "\n", "; ")
}

func (p probeErrors) Unwrap() []error { return p }
