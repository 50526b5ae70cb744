package instances

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/auth"
	"skerry.internal/coordinator/internal/links"
	"skerry.internal/coordinator/internal/routing"
	"skerry.internal/coordinator/internal/rules"
	"skerry.internal/coordinator/internal/task"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// locationLife is how long the runners of an image are remembered, and missLife how
	// long it is remembered that none has it.
	locationLife, missLife = 30 * time.Second, 5 * time.Second
	// maxImageName limits what is looked up and cached. Runners refuse a longer name.
	maxImageName = 1024
)

// Location says where an image is. It is not changed after it is returned.
type Location struct {
	// Image is the newest that has the name. It is nil if no runner has one.
	Image *skerryv1.Image
	// Holders maps each runner that has it to the architecture of its copy.
	Holders map[string]string
	// Pullable says that the name is a registry's, so that any runner can fetch it.
	Pullable bool
}

// Locator finds the runners that have an image. It is also an interceptor, which
// forgets an agent's locations when one of its calls may have changed them.
type Locator struct {
	Links  links.Directory
	Router routing.InstanceRouter

	asking  task.KeyLock
	known   cache[Location]
	changes atomic.Uint64
}

// Locate asks all connected runners for one of the caller's images, unless it did so recently.
func (l *Locator) Locate(ctx context.Context, image string) (Location, error) {
	key := agentKey{auth.Caller(ctx).Subject, image}
	if at, ok := l.known.get(key); ok || len(image) > maxImageName {
		return at, nil
	}
	unlock, err := l.asking.Lock(ctx, key.agent+" "+image)
	if err != nil {
		return Location{}, err
	}
	defer unlock()
	if at, ok := l.known.get(key); ok {
		return at, nil
	}
	before := l.changes.Load()
	found := l.ask(ctx, key)
	if ctx.Err() != nil {
		return Location{}, ctx.Err()
	}
	at, life := locationOf(image, found), locationLife
	if at.Image == nil {
		life = missLife
	}
	if l.changes.Load() == before {
		l.known.put(key, at, life)
	}
	return at, nil
}

// copyOf is an image on a runner.
type copyOf struct {
	runner string
	image  *skerryv1.Image
}

// ask ignores runners that fail. The one that gets the start reports a bad name.
func (l *Locator) ask(ctx context.Context, key agentKey) []copyOf {
	var asked []*raftlogv1.Workspace
	for _, link := range l.Links.All() {
		if link.Census.Report() != nil {
			asked = append(asked, &raftlogv1.Workspace{Agent: key.agent, Runner: link.Name})
		}
	}
	found, _, _ := routing.FanOut(ctx, asked, true, func(ctx context.Context, at *raftlogv1.Workspace) (found copyOf, _ error) {
		if to, err := l.Router.Reach(key.agent, at.GetRunner(), ""); err == nil {
			res, err := routing.Forward(ctx, to, &skerryv1.ListImagesRequest{Image: key.name}, to.Link.Images.ListImages, routing.Reads)
			if err == nil && len(res.Msg.GetImages()) > 0 {
				found = copyOf{at.GetRunner(), res.Msg.GetImages()[0]}
			}
		}
		return found, nil
	})
	return found
}

// locationOf prefers the agent's own image to a registry's, and then the newest. A runner
// on which an agent's name still means an older image is no holder.
func locationOf(name string, found []copyOf) Location {
	at := Location{Holders: map[string]string{}}
	for _, c := range found {
		own, best := c.image.GetAgent() != "", at.Image.GetAgent() != ""
		if c.image != nil && (at.Image == nil || own && !best || own == best && c.image.GetCreated().AsTime().After(at.Image.GetCreated().AsTime())) {
			at.Image = c.image
		}
	}
	at.Pullable = at.Image.GetAgent() == "" && !strings.HasPrefix(name, "sha256:")
	for _, c := range found {
		if c.image != nil && (at.Pullable || c.image.GetId() == at.Image.GetId()) {
			at.Holders[c.runner] = c.image.GetArchitecture()
		}
	}
	return at
}

// created notes a new snapshot, so that starting it needs no lookup.
func (l *Locator) created(agent, runner string, image *skerryv1.Image) {
	l.known.put(agentKey{agent, image.GetId()}, locationOf(image.GetId(), []copyOf{{runner, image}}), locationLife)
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
