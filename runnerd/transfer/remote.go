package transfer

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"skerry.internal/cas"
	"skerry.internal/cas/peer"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// directAgain is how long a Remote uses the relay before it tries its source's address again.
const directAgain = time.Minute

// Remote reads from a tree on another runner, and keeps its connection between calls. It is safe for concurrent use.
type Remote struct {
	m      *Manager
	source func() *skerryv1.PullSource

	mu sync.Mutex
	// direct is nil while the relay is used.
	direct *http.Transport
	probed time.Time
}

// NewRemote does not connect yet. source returns the same runner each time, with its current grant.
func NewRemote(m *Manager, source func() *skerryv1.PullSource) *Remote {
	return &Remote{m: m, source: source}
}

// Read is peer.ReadObjects. It waits for no slot, and gives up a route after a silence of stall.
func (r *Remote) Read(ctx context.Context, refs []cas.Ref, stall time.Duration, accept func(peer.Object)) error {
	direct := r.connect(ctx)
	route, _, err := r.m.pullOver(ctx, direct, r.source, peer.PullOptions{Stall: stall}, func(from peer.Source, o peer.PullOptions) (peer.Result, error) {
		res, err := peer.ReadObjects(ctx, from, refs, o, accept)
		if reason := peer.ReasonOf(err); reason == peer.Busy || reason == peer.Stalled {
			err = finalError{err} // the caller has other sources, which are better than the relay
		}
		return res, err
	})
	if final, ok := errors.AsType[finalError](err); ok {
		err = final.cause
	}
	if direct != nil && (route != skerryv1.RouteDirect || peer.ReasonOf(err) == peer.Stalled) {
		r.Close()
	}
	return err
}

// finalError hides from pullOver that its cause is one of the route.
type finalError struct{ cause error }

func (e finalError) Error() string { return e.cause.Error() }

func (r *Remote) connect(ctx context.Context) *http.Transport {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.direct == nil && time.Since(r.probed) > directAgain {
		r.direct, r.probed = r.m.direct(ctx, r.source()), time.Now()
	}
	return r.direct
}

// Copy brings the whole tree into the store, where the caller's session keeps it. It calls pace
// before each request, which may wait for a minute.
func (r *Remote) Copy(ctx context.Context, tree cas.Digest, pace func(context.Context) error) (route string, err error) {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	route, _, err = r.m.pullWith(ctx, r.source, peer.PullOptions{Stall: 2 * time.Minute}, func(from peer.Source, o peer.PullOptions) (peer.Result, error) {
		return peer.Pull(ctx, r.m.store, pacedSource{from, pace, stop}, tree, o)
	})
	if err != nil && ctx.Err() != nil {
		return route, context.Cause(ctx)
	}
	return route, pullProblem(err)
}

type pacedSource struct {
	next peer.Source
	pace func(context.Context) error
	stop context.CancelCauseFunc
}

// Fetch implements peer.Source.
func (s pacedSource) Fetch(ctx context.Context, b peer.Batch) (peer.Stream, error) {
	if err := s.pace(ctx); err != nil {
		if ctx.Err() == nil {
			s.stop(err)
		}
		return nil, err
	}
	return s.next.Fetch(ctx, b)
}

// Close ends the connection once it is idle. A later call makes another.
func (r *Remote) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.direct != nil {
		r.direct.CloseIdleConnections()
	}
	r.direct, r.probed = nil, time.Time{}
}
