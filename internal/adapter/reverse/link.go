package reverse

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
)

const (
	retryPause = 250 * time.Millisecond
	// parallelClaims limits the claims that follow a new tunnel.
	parallelClaims = 16
)

// link keeps a tunnel to one runner while that has members.
type link struct {
	c      *Client
	runner string
	// ready is closed when the first tunnel works.
	ready    chan struct{}
	setReady func()
	// done is closed when the link has ended. err then has the cluster's refusal, if there was one.
	done chan struct{}
	err  error
}

// linkTo needs mu.
func (c *Client) linkTo(runner string) *link {
	if c.links[runner] == nil {
		l := &link{c: c, runner: runner, ready: make(chan struct{}), done: make(chan struct{})}
		l.setReady = sync.OnceFunc(func() { close(l.ready) })
		c.links[runner] = l
		go l.run()
	}
	return c.links[runner]
}

func (l *link) awaitReady(ctx context.Context) error {
	select {
	case <-l.ready:
		return nil
	case <-l.done:
		return l.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (l *link) run() {
	defer close(l.done)
	for {
		err := l.serveTunnel()
		if errors.Is(err, errOneWay) {
			l.c.warn("%v", err)
		}
		if isRefusal(err) {
			l.giveUp(err)
			return
		}
		if l.retire() || l.c.leaving.Err() != nil || !pause.For(l.c.ctx, retryPause) {
			return
		}
	}
}

// isRefusal reports whether the cluster would refuse a repetition too.
func isRefusal(err error) bool {
	final := []connect.Code{connect.CodeNotFound, connect.CodePermissionDenied, connect.CodeUnauthenticated, connect.CodeFailedPrecondition,
		connect.CodeAlreadyExists, connect.CodeInvalidArgument, connect.CodeDataLoss}
	p := problem.Of(err)
	return p != nil && !p.Retryable && slices.Contains(final, connect.CodeOf(err))
}

func (l *link) giveUp(err error) {
	c := l.c
	l.err = err
	c.mu.Lock()
	if c.links[l.runner] == l {
		delete(c.links, l.runner)
		maps.DeleteFunc(c.members, func(_ string, m *member) bool { return m.runner == l.runner })
	}
	c.mu.Unlock()
	c.fail(err)
}

// retire removes a link that no member has or may be about to get, and reports whether it is removed.
func (l *link) retire() bool {
	c := l.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.links[l.runner] != l {
		return true
	}
	for _, m := range c.members {
		if m.runner == l.runner || m.runner == "" {
			return false
		}
	}
	delete(c.links, l.runner)
	return true
}

// claimAgain follows each new tunnel, because the runner's daemon may have restarted.
func (l *link) claimAgain(ctx context.Context) {
	c := l.c
	c.mu.Lock()
	members := slices.DeleteFunc(slices.Collect(maps.Values(c.members)), func(m *member) bool { return m.runner != l.runner })
	c.mu.Unlock()
	var claims errgroup.Group
	claims.SetLimit(parallelClaims)
	for _, m := range members {
		claims.Go(func() error { return l.insist(ctx, m) })
	}
	c.fail(claims.Wait())
}

// insist returns only a refusal, of an instance that exists.
func (l *link) insist(ctx context.Context, m *member) (refusal error) {
	_, _, err := l.c.claim(ctx, m)
	for err != nil && !isRefusal(err) && pause.For(ctx, retryPause) {
		_, _, err = l.c.claim(ctx, m)
	}
	if isRefusal(err) {
		l.c.forget(m.id, l.runner)
		if connect.CodeOf(err) != connect.CodeNotFound {
			refusal = err
		}
	}
	return refusal
}
