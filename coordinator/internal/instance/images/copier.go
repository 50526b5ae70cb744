package images

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// copyTimeout is the life of a grant.
const copyTimeout = time.Hour

type grants interface {
	SignGrant(root, source, audience string) (string, error)
}

// Copier copies images and layers between runners.
type Copier struct {
	store  statestore.Store
	finder Finder
	index  *Index
	grants grants
	logger *slog.Logger

	sources  *sources
	arriving task.KeyLock // by runner and layer
}

// NewCopier returns a Copier with no copy in flight.
func NewCopier(store statestore.Store, finder Finder, grants grants, logger *slog.Logger) *Copier {
	return &Copier{store: store, finder: finder, index: finder.Index, grants: grants, logger: logger, sources: newSources()}
}

// spread copies an image that an agent sees from any runner that has it. Its large layers go first and one
// by one, because runners with other images can send them too.
func (c *Copier) spread(ctx context.Context, to routing.Target, agent, ref string, at Location, need extent) error {
	img := at.image()
	if img == nil {
		return noImage(ref)
	}
	if c.index.follows(to.Link) {
		layers := delivery{copier: c, to: to}
		release, err := layers.run(ctx, slices.DeleteFunc(slices.Clone(img.layers), func(l layer) bool { return l.Value().size < largeCopy }))
		defer release()
		if err != nil {
			return err
		}
	}
	offers := func() []offer { return readableBy(to.Link, c.index.imageOffers(at, img)) }
	want := &claim{offers: offers, bytes: c.index.Lacks(at, to.Link.Name, img.architecture), receiving: new(int)}
	err := c.fromAny(ctx, to, want, func(ctx context.Context, from offer) (string, error) {
		return c.copy(ctx, from.link.Name, to, agent, ref, img.architecture, need)
	})
	if errors.Is(err, errNoSource) {
		return problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "repeat the call", "no connected runner has the image %.200q any longer", ref).Retry()
	}
	return err
}

// readableBy leaves an older runner only the offers of other older ones, if there are any.
func readableBy(l *links.Link, offers []offer) []offer {
	if l.ReadsLayerTrees() || !slices.ContainsFunc(offers, func(o offer) bool { return !o.link.ReadsLayerTrees() }) {
		return offers
	}
	return slices.DeleteFunc(offers, func(o offer) bool { return o.link.ReadsLayerTrees() })
}

// fromAny tries sources until one succeeds. The registry is the last.
func (c *Copier) fromAny(ctx context.Context, to routing.Target, want *claim, receive func(context.Context, offer) (route string, err error)) error {
	var first error
	want.tried = []string{to.Link.Name}
	for {
		from, release, err := c.sources.acquire(ctx, want)
		if err != nil {
			return cmp.Or(first, err)
		}
		if from.link == nil {
			_, err := receive(ctx, from)
			release()
			return err
		}
		limited, cancel := context.WithTimeout(ctx, copyTimeout)
		route, err := whileLinked(limited, from.link, func(ctx context.Context) (string, error) { return receive(ctx, from) })
		cancel()
		c.sources.noteRoute(from, route)
		release()
		if err == nil || ctx.Err() != nil || refusedBy(to, err) {
			return err
		}
		c.logger.InfoContext(ctx, "copy of an image or layer failed", "from", from.link.Name, "to", to.Link.Name, "error", err)
		first = cmp.Or(first, err)
		want.tried = append(want.tried, from.link.Name)
	}
}

// refusedBy reports whether a copy has failed because of its receiver, so that no other source would help.
func refusedBy(to routing.Target, err error) bool {
	return err != nil && (to.Link.Ended() || connect.CodeOf(err) == connect.CodeResourceExhausted)
}

// whileLinked cancels work when a runner's link ends. Heartbeats find a dead runner sooner than a transfer does.
func whileLinked[T any](ctx context.Context, l *links.Link, work func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-l.Conn.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	result, err := work(ctx)
	if err != nil && l.Ended() {
		return result, rpcerr.Unreachable(l.Name)
	}
	return result, err
}

// Keep copies an image that an agent has named on a pilot to a storage runner, so that it
// outlasts the pilot. It does nothing for another runner, or without a name.
func (c *Copier) Keep(ctx context.Context, from routing.Target, image *skerryv1.Image) error {
	view, agent := c.store.Read(), from.Workspace.GetAgent()
	if view.Pilot(from.Link.Name) == nil || len(image.GetNames()) == 0 {
		return nil
	}
	var err error
	for _, storage := range view.StorageRunners() {
		var to routing.Target
		if to, err = c.finder.Router.Reach(agent, storage.GetName(), ""); err == nil {
			_, err = c.copy(ctx, from.Link.Name, to, agent, image.GetId(), "", inFull)
		}
		if err == nil {
			return nil
		}
	}
	if err == nil {
		return nil
	}
	action := "check"
	if problem.Of(err).GetReason() == problem.Unsupported {
		action = "ask an admin to upgrade"
	}
	return problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, action+" the storage runner, then give the name again with skerry image tag",
		"the image %s is stored only on the pilot %q, because no storage runner took a copy", image.GetId(), from.Link.Name).Because(errors.New(err.Error()))
}

// preferred sorts runners by how well they keep an image: permanent ones, storage runners,
// and then pilots and those that are being taken out of service.
func preferred(view state.Reader, runners []string) []string {
	rank := func(name string) int {
		switch r := view.Runner(name); {
		case slices.Contains([]string{skerryv1.RunnerCordoned, skerryv1.RunnerDraining, skerryv1.RunnerDrained}, r.GetSchedule()):
			return 3
		case view.Pilot(name) != nil:
			return 2
		case r.GetStorageOnly():
			return 1
		}
		return 0
	}
	slices.SortFunc(runners, func(a, b string) int { return cmp.Or(rank(a)-rank(b), strings.Compare(a, b)) })
	return runners
}

// copy copies the image that ref means to an agent on the source, and updates the index. architecture may be empty.
func (c *Copier) copy(ctx context.Context, source string, to routing.Target, agent, ref, architecture string, need extent) (route string, err error) {
	listed, err := c.finder.list(ctx, source, &skerryv1.ListStoredImagesRequest{Agent: agent, Image: ref, Architecture: architecture})
	if err != nil {
		return "", err
	}
	if len(listed.GetImages()) == 0 || listed.GetImages()[0].GetTree() == "" {
		return "", noImage(ref)
	}
	stored := listed.GetImages()[0]
	if owner := stored.GetImage().GetAgent(); owner != "" && owner != agent {
		return "", noImage(ref)
	}
	if stored.GetLayerTrees() && !to.Link.ReadsLayerTrees() {
		return "", tooOldForTrees(to.Link)
	}
	grant, err := c.grants.SignGrant(stored.GetTree(), source, to.Link.Name)
	if err != nil {
		return "", err
	}
	res, err := routing.Forward(ctx, to, &skerryv1.CopyImageRequest{Agent: stored.GetImage().GetAgent(), Id: stored.GetImage().GetId(), Tree: stored.GetTree(),
		Source: &skerryv1.PullSource{Runner: source, Peer: listed.GetPeer(), Grant: grant}, Requested: need == onRequest && to.Link.LimitsCopies()},
		to.Link.ImageCopies.CopyImage, routing.Reads)
	if err != nil {
		return "", err
	}
	c.index.Changed(ctx, to.Link)
	return res.Msg.GetRoute(), nil
}

func noImage(ref string) error { return problem.Missing("image", "there is no image %.200q", ref) }

func tooOldForTrees(l *links.Link) error {
	return routing.TooOld(l, "runner", "images that a newer runner has stored")
}
