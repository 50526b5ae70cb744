package instances

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/instance/images"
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

// Locator finds images in the index, and remembers the responses of the runners that are too old for it.
// It is also an interceptor, which forgets an agent's when one of its calls may have changed them.
type Locator struct {
	Finder   images.Finder
	Copier   *images.Copier
	Supplier *images.Supplier
	Index    *images.Index
	Namer    *images.Namer

	asking  task.KeyLock
	known   cache[images.Responses]
	changes atomic.Uint64
}

// locate covers the given runners and a sample of the others.
func (l *Locator) locate(ctx context.Context, agent, image string, runners ...string) (Location, error) {
	if len(image) > maxImageName {
		return Location{}, nil
	}
	older, err := l.askOlder(ctx, agentKey{agent, image})
	if err != nil {
		return Location{}, err
	}
	return l.Index.Locate(agent, image, older, runners...), nil
}

// askOlder asks the runners that are not indexed, unless it did so recently.
func (l *Locator) askOlder(ctx context.Context, key agentKey) (images.Responses, error) {
	if l.Index.Complete() {
		return images.Responses{}, nil
	}
	unlock, err := l.asking.Lock(ctx, key.agent+" "+key.name)
	if err != nil {
		return images.Responses{}, err
	}
	defer unlock()
	if older, ok := l.known.get(key); ok {
		return older, nil
	}
	before := l.changes.Load()
	older, life := l.Finder.Ask(ctx, key.agent, key.name), locationLife
	if ctx.Err() != nil {
		return images.Responses{}, ctx.Err()
	}
	if !older.Found() {
		life = missLife
	}
	if l.changes.Load() == before {
		l.known.put(key, older, life)
	}
	return older, nil
}

// Ensure brings an image of the target's agent to its runner, if that is needed and possible.
func (l *Locator) Ensure(ctx context.Context, to routing.Target, image string) error {
	return l.ensureVariant(ctx, to, image, "")
}

// ensureVariant is Ensure for work that may ask for an architecture.
func (l *Locator) ensureVariant(ctx context.Context, to routing.Target, image, architecture string) error {
	if image == "" || len(image) > maxImageName {
		return nil
	}
	agent := to.Workspace.GetAgent()
	for {
		ref := l.Index.Resolve(agent, image)
		err := l.bring(ctx, to, image, ref, architecture)
		if err == nil {
			err = l.Namer.Align(ctx, to, image, architecture)
		}
		if hasMoved := l.Index.Resolve(agent, image) != ref; err == nil || !hasMoved || ctx.Err() != nil {
			return err
		}
	}
}

// bring copies an image to a runner that lacks it. ref is its ID if image is an agent's name.
func (l *Locator) bring(ctx context.Context, to routing.Target, image, ref, architecture string) error {
	agent := to.Workspace.GetAgent()
	if err := l.Index.CheckReachable(agent, image); err != nil {
		return err
	}
	if l.Finder.Links.Count() < 2 && !l.Index.Locate(agent, image, images.Responses{}).Incomplete[to.Link.Name] {
		return nil
	}
	at, err := l.locate(ctx, agent, image, to.Link.Name)
	if err != nil {
		return err
	}
	changed, err := l.Supplier.Ensure(ctx, to, ref, at.For(images.Wanted(to, architecture)))
	if changed {
		l.Namer.RepairAfterCopy(ctx, to, ref)
		l.Forget(agent)
	}
	return err
}

// mayObtain reports whether an image can come to a runner from another. In doubt, it is true.
func (l *Locator) mayObtain(ctx context.Context, to routing.Target, image, architecture string) bool {
	if l.Finder.Links.Count() < 2 {
		return false
	}
	at, err := l.locate(ctx, to.Workspace.GetAgent(), image, to.Link.Name)
	return err != nil || l.Supplier.MayObtain(ctx, to, image, at.For(images.Wanted(to, architecture)))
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
