package images

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/singleflight"

	"skerry.internal/coordinator/internal/auth"
	"skerry.internal/coordinator/internal/routing"
	"skerry.internal/coordinator/internal/statestore"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// copyTimeout is the life of a grant.
	copyTimeout = time.Hour
	// maxSources is how many runners one copy tries.
	maxSources = 3
)

type grants interface {
	SignGrant(root, source, audience string) (string, error)
}

// Copier brings images to the runners that need them.
type Copier struct {
	Store  statestore.Store
	Finder Finder
	Grants grants

	copies singleflight.Group
}

// Ensure makes ref mean the located image on a runner, and reports whether it changed anything.
// It leaves a pull to a permanent runner that may do it, and a refusal to the runner if
// nobody can get the image. A copy continues when ctx ends, and a later call joins it.
func (c *Copier) Ensure(ctx context.Context, to routing.Target, ref string, at Location) (changed bool, err error) {
	view, runner := c.Store.Read(), to.Link.Name
	_, has := at.Holders[runner]
	_, pulls := at.pullers[runner]
	if pulls = pulls && at.Pullable; has || !to.Link.KnowsInstances() || pulls && view.Pilot(runner) == nil && !slices.Contains(at.outdated, runner) && !view.Runner(runner).GetStorageOnly() {
		return false, nil
	}
	sources, pull := sourcesFor(view, auth.Caller(ctx), to, at)
	if len(sources) == 0 {
		return false, nil
	}
	done := c.copies.DoChan(strings.Join([]string{to.Workspace.GetAgent(), runner, ref, at.Image.GetId()}, " "), func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), copyTimeout)
		defer cancel()
		var first error
		for _, source := range sources[:min(len(sources), maxSources)] {
			err := c.copy(ctx, source, to, ref, pull)
			if err == nil {
				return nil, nil
			}
			first = cmp.Or(first, err)
		}
		return nil, first
	})
	select {
	case res := <-done:
		if pulls { // it may succeed by itself
			return true, nil
		}
		return true, res.Err
	case <-ctx.Done():
		return true, ctx.Err()
	}
}

// Keep copies an image that an agent has named on a pilot to a storage runner, so that it
// outlasts the pilot. It does nothing for another runner, or without a name.
func (c *Copier) Keep(ctx context.Context, from routing.Target, image *skerryv1.Image) error {
	view, agent := c.Store.Read(), from.Workspace.GetAgent()
	if view.Pilot(from.Link.Name) == nil || len(image.GetNames()) == 0 {
		return nil
	}
	var err error
	for _, storage := range view.StorageRunners() {
		var to routing.Target
		if to, err = c.Finder.Router.Reach(agent, storage.GetName(), ""); err == nil {
			err = c.copy(ctx, from.Link.Name, to, image.GetId(), false)
		}
		if err == nil {
			return nil
		}
	}
	if err == nil {
		return nil
	}
	return problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "check the storage runner, then give the name again with skerry image tag",
		"the image %s is stored only on the pilot %q, because no storage runner took a copy", image.GetId(), from.Link.Name).Because(errors.New(err.Error()))
}

// sourcesFor returns the runners that have the image for to's architecture, or else those that can pull it.
func sourcesFor(view state.Reader, caller auth.Identity, to routing.Target, at Location) (sources []string, pull bool) {
	want := to.Link.Census.Report().GetSummary().GetArchitecture()
	others := func(runners map[string]string) []string {
		return preferred(view, slices.DeleteFunc(slices.Collect(maps.Keys(runners)), func(name string) bool {
			return name == to.Link.Name || at.Pullable && want != "" && runners[name] != want
		}))
	}
	if sources = others(at.Holders); len(sources) > 0 || !at.Pullable {
		return sources, false
	}
	// A pull uses the runner's credentials, so the token must be allowed there.
	return slices.DeleteFunc(others(at.pullers), func(name string) bool { return !caller.Allows(name) && !view.Runner(name).GetStorageOnly() }), true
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

func (c *Copier) copy(ctx context.Context, source string, to routing.Target, ref string, pull bool) error {
	agent := to.Workspace.GetAgent()
	if pull {
		from, err := c.Finder.Router.Reach(agent, source, "")
		if err != nil {
			return err
		}
		if _, err := routing.Forward(ctx, from, &skerryv1.PullImageRequest{Reference: ref}, from.Link.Images.PullImage, routing.Reads); err != nil {
			return err
		}
	}
	offer, err := c.Finder.list(ctx, source, &skerryv1.ListStoredImagesRequest{Agent: agent, Image: ref})
	if err != nil {
		return err
	}
	if len(offer.GetImages()) == 0 {
		return problem.Missing("image", "there is no image %.200q", ref)
	}
	stored := offer.GetImages()[0]
	if owner := stored.GetImage().GetAgent(); owner != "" && owner != agent {
		return problem.Missing("image", "there is no image %.200q", ref)
	}
	grant, err := c.Grants.SignGrant(stored.GetTree(), source, to.Link.Name)
	if err != nil {
		return err
	}
	_, err = routing.Forward(ctx, to, &skerryv1.CopyImageRequest{Agent: stored.GetImage().GetAgent(), Id: stored.GetImage().GetId(), Tree: stored.GetTree(),
		Source: &skerryv1.PullSource{Runner: source, Peer: offer.GetPeer(), Grant: grant}}, to.Link.ImageCopies.CopyImage, routing.Reads)
	return err
}
