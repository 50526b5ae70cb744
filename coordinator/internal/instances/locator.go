package instances

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/auth"
	"skerry.internal/coordinator/internal/images"
	"skerry.internal/coordinator/internal/routing"
	"skerry.internal/coordinator/internal/rules"
	"skerry.internal/coordinator/internal/task"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// locationLife is how long the runners of an image are remembered, and missLife how
	// long it is remembered that none has it.
	locationLife, missLife = 30 * time.Second, 5 * time.Second
	// maxImageName limits what is looked up and cached. Runners refuse a longer name.
	maxImageName = 1024
)

// Location says where an image is.
type Location = images.Location

// Locator remembers which runners have an image. It is also an interceptor, which
// forgets an agent's locations when one of its calls may have changed them.
type Locator struct {
	Finder images.Finder
	Copier *images.Copier
	Index  *images.Index

	asking  task.KeyLock
	known   cache[Location]
	changes atomic.Uint64
}

// Locate asks all connected runners for one of the caller's images, unless it did so recently.
func (l *Locator) Locate(ctx context.Context, image string) (Location, error) {
	return l.locate(ctx, agentKey{auth.Caller(ctx).Subject, image})
}

func (l *Locator) locate(ctx context.Context, key agentKey) (Location, error) {
	if at, ok := l.known.get(key); ok || len(key.name) > maxImageName {
		return at, nil
	}
	unlock, err := l.asking.Lock(ctx, key.agent+" "+key.name)
	if err != nil {
		return Location{}, err
	}
	defer unlock()
	if at, ok := l.known.get(key); ok {
		return at, nil
	}
	before := l.changes.Load()
	at, life := l.Finder.Locate(ctx, key.agent, key.name), locationLife
	if ctx.Err() != nil {
		return Location{}, ctx.Err()
	}
	if at.Image == nil {
		life = missLife
	}
	if l.changes.Load() == before {
		l.known.put(key, at, life)
	}
	return at, nil
}

// Ensure brings an image of the target's agent to its runner, if that is needed and possible.
func (l *Locator) Ensure(ctx context.Context, to routing.Target, image string) error {
	if image == "" || len(image) > maxImageName {
		return nil
	}
	if err := l.Index.CheckReachable(ctx, to.Workspace.GetAgent(), image); err != nil || len(l.Finder.Links.All()) < 2 {
		return err
	}
	at, err := l.locate(ctx, agentKey{to.Workspace.GetAgent(), image})
	if err != nil {
		return err
	}
	changed, err := l.Copier.Ensure(ctx, to, image, at)
	if changed {
		l.Forget(to.Workspace.GetAgent())
	}
	return err
}

// created notes a new snapshot, so that starting it needs no lookup.
func (l *Locator) created(agent, runner string, image *skerryv1.Image) {
	l.known.put(agentKey{agent, image.GetId()}, images.At(runner, image), locationLife)
}

// Forget drops what is known of an agent's images.
func (l *Locator) Forget(agent string) {
	l.changes.Add(1)
	l.known.forget(agent)
}

func (l *Locator) afterCall(ctx context.Context, procedure string) {
	if strings.HasPrefix(procedure, "/skerry.v1.ImageService/") && !rules.For(procedure).Reads() {
		l.Forget(auth.Caller(ctx).Subject)
	}
}

// WrapUnary implements connect.Interceptor.
func (l *Locator) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		defer l.afterCall(ctx, req.Spec().Procedure)
		return next(ctx, req)
	}
}

// WrapStreamingHandler implements connect.Interceptor.
func (l *Locator) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		defer l.afterCall(ctx, conn.Spec().Procedure)
		return next(ctx, conn)
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (*Locator) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}
