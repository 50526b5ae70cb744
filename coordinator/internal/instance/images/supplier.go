package images

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/distribution/reference"
	"golang.org/x/sync/singleflight"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// supplyTimeout limits a pull, or the copies of one image with their waits.
const supplyTimeout = 24 * time.Hour

// extent says how much of an image a runner needs.
type extent string

const (
	inFull extent = "full"
	// onRequest is inFull for a copy that the image's owner has asked for. The runner may refuse it at a limit of the owner.
	onRequest extent = "request"
	// toStart allows a loan.
	toStart extent = "start"
)

// Supplier brings images to the runners that need them, from other runners or from a registry.
type Supplier struct {
	Loans *Loans

	store  statestore.Store
	finder Finder
	index  *Index
	copier *Copier

	manifests manifests
	flights   singleflight.Group
}

// NewSupplier returns a Supplier that copies with c.
func NewSupplier(c *Copier) *Supplier {
	s := &Supplier{store: c.store, finder: c.finder, index: c.index, copier: c, manifests: manifests{byKey: map[manifestKey]*manifest{}}}
	s.Loans = newLoans(c, s.pullForBorrower)
	return s
}

// once joins or starts the work with a key. The work continues if ctx ends, but not without its runner's link.
func once[T any](ctx context.Context, flights *singleflight.Group, to routing.Target, key []string, work func(context.Context) (T, error)) (result T, _ error) {
	done := flights.DoChan(to.Link.Name+" "+strings.Join(key, " "), func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), supplyTimeout)
		defer cancel()
		return whileLinked(ctx, to.Link, work)
	})
	select {
	case res := <-done:
		result, _ = res.Val.(T)
		return result, res.Err
	case <-ctx.Done():
		return result, ctx.Err()
	}
}

// Ensure makes ref mean the located image on a runner, and reports whether it changed anything.
// A permanent runner that may pull the image reports a demand when its work needs it, so the call does
// not wait. The runner also refuses an image that nobody can get. at is a result of For.
func (s *Supplier) Ensure(ctx context.Context, to routing.Target, ref string, at Location) (changed bool, err error) {
	runner := to.Link.Name
	if img := at.image(); img != nil && img.incomplete {
		if at.Incomplete[runner] {
			return false, s.ensureLender(ctx, to, ref, img)
		}
		if !at.Pullable {
			if s.pullByID(ctx, to, ref, at) {
				return true, nil
			}
			return false, noWholeImage(ref)
		}
	}
	if in(at.Holders)(runner) || !to.Link.KnowsInstances() {
		return false, nil
	}
	if to.ImageHome != "" && at.Pullable {
		return s.provideFromHome(ctx, to, ref, at)
	}
	pulls, outdated := at.Pullable && s.index.mayPull(at, runner), slices.Contains(at.outdated, runner)
	alone := pulls && !to.Link.ReadsLayerTrees()
	if pulls && !outdated && (alone || !s.store.Read().PoolRunner(runner)) {
		return false, nil
	}
	changed, err = s.provide(ctx, to, to.Workspace.GetAgent(), ref, at, toStart)
	switch {
	case err != nil && !at.Pullable && ctx.Err() == nil && s.pullByID(ctx, to, ref, at):
		return true, nil
	case err == nil || !pulls || ctx.Err() != nil:
		return changed, err
	case alone:
		_, err = s.Pull(ctx, to, ref, at.wanted)
		return true, err
	}
	return true, nil // it may succeed by itself
}

// pullByID gets a registry's image that its holders cannot send, as after the failure of a disk. It reports success.
func (s *Supplier) pullByID(ctx context.Context, to routing.Target, id string, at Location) bool {
	if id != at.Image.GetId() {
		return false
	}
	for holder := range at.Holders {
		for _, name := range s.finder.Describe(ctx, "", id, holder).GetNames() {
			if named, err := reference.ParseDockerRef(name); err == nil {
				_, err = s.Pull(ctx, to, named.Name()+"@"+id, at.wanted)
				return err == nil
			}
		}
	}
	return false
}

// provide copies an agent's image, or a registry's. Another runner pulls it first if none has it.
func (s *Supplier) provide(ctx context.Context, to routing.Target, agent, ref string, at Location, need extent) (tried bool, err error) {
	var pullers []string
	if img := at.image(); img == nil || img.incomplete && at.Pullable {
		pullers = slices.DeleteFunc(s.pullersFor(ctx, to, at), func(name string) bool { return name == to.Link.Name })
		if len(pullers) == 0 {
			return false, nil
		}
	}
	return true, s.provideThrough(ctx, pullers, to, agent, ref, at, need)
}

// provideThrough has the first of the pullers that succeeds get the image, and copies it. Without pullers, it copies a stored image.
func (s *Supplier) provideThrough(ctx context.Context, pullers []string, to routing.Target, agent, ref string, at Location, need extent) error {
	key := []string{"copy", string(need), agent, at.name, at.Image.GetId(), fmt.Sprint(at.wanted), to.ImageHome}
	_, err := once(ctx, &s.flights, to, key, func(ctx context.Context) (_ struct{}, first error) {
		if len(pullers) == 0 {
			return struct{}{}, s.bring(ctx, to, agent, ref, at, need)
		}
		for _, puller := range pullers[:min(len(pullers), maxSources)] {
			err := s.pullThrough(ctx, puller, to, ref, at.wanted, need)
			if err == nil {
				return struct{}{}, nil
			}
			first = cmp.Or(first, err)
		}
		return struct{}{}, first
	})
	return err
}

// pullersFor returns runners that can pull an image for another, the preferred one first.
func (s *Supplier) pullersFor(ctx context.Context, to routing.Target, at Location) []string {
	if !at.Pullable {
		return nil
	}
	view, caller := s.store.Read(), auth.Caller(ctx)
	onlyOlder := !to.Link.ReadsLayerTrees() && len(at.older.pullers) > 0
	return preferred(view, s.index.pullers(at, func(name string) bool {
		// A pull uses the runner's credentials, so the token must be allowed there.
		return (caller.Allows(name) || view.Runner(name).GetStorageOnly()) && (!onlyOlder || in(at.older.pullers)(name))
	}))
}

func (s *Supplier) pullThrough(ctx context.Context, puller string, to routing.Target, ref string, wanted []string, need extent) error {
	from, err := s.finder.Router.Reach(to.Workspace.GetAgent(), puller, "")
	if err != nil {
		return err
	}
	if puller == to.Link.Name {
		return s.obtain(ctx, to, ref, wanted, need)
	}
	if !s.index.follows(from.Link) {
		if _, err := s.Pull(ctx, from, ref, nil); err != nil {
			return markHomes(to, err)
		}
		_, err := s.copier.copy(ctx, puller, to, "", ref, "", inFull)
		return err
	}
	if !to.Link.ReadsLayerTrees() {
		return tooOldForTrees(to.Link)
	}
	if err := s.obtain(ctx, from, ref, wanted, inFull); err != nil {
		return markHomes(to, err)
	}
	return s.bring(ctx, to, "", ref, s.index.Locate("", ref, Responses{}, puller).For(wanted), need)
}

// meet supplies the image for which a runner's work waits. The runner reports any failure to that work.
func (s *Supplier) meet(ctx context.Context, l *links.Link, d *skerryv1.ImageDemand) {
	if to, err := s.finder.Router.Reach(d.GetAgent(), l.Name, ""); err == nil && s.directs(l) {
		_ = s.obtain(ctx, to, d.GetReference(), Wanted(to, d.GetArchitecture()), toStart)
	}
	_, err := l.ImageSupply.EndImageDemand(ctx, connect.NewRequest(&skerryv1.EndImageDemandRequest{Id: d.GetId()}))
	if err != nil && ctx.Err() == nil {
		_ = l.Conn.Close() // or the work would wait forever
	}
}

// directs reports whether the leader directs a runner's pulls. The only runner has nobody to share with.
func (s *Supplier) directs(l *links.Link) bool {
	return s.index.follows(l) && s.finder.Links.Count() > 1
}

// obtain gets a registry's image to a runner that may pull it. It asks the registry only if no runner sends the image.
func (s *Supplier) obtain(ctx context.Context, to routing.Target, ref string, wanted []string, need extent) error {
	name := normalized(ref)
	_, err := once(ctx, &s.flights, to, []string{"obtain", string(need), name, fmt.Sprint(wanted)}, func(ctx context.Context) (*skerryv1.Image, error) {
		m, release := s.manifests.use(wanted, name, false) // first, because a pull that ends now forgets it
		defer release()
		at := s.index.Locate("", ref, Responses{}, to.Link.Name).For(wanted)
		if at.hasWhole(to.Link.Name) || need == toStart && at.Incomplete[to.Link.Name] {
			return nil, nil
		}
		if s.bring(ctx, to, "", ref, at, need) == nil {
			return nil, nil
		}
		return s.pull(ctx, to, m)
	})
	return err
}

// Pull resolves a reference again, and brings the best of the wanted variants to a runner.
func (s *Supplier) Pull(ctx context.Context, to routing.Target, ref string, wanted []string) (*skerryv1.Image, error) {
	name := normalized(ref)
	forOthers := len(wanted) > 0 && wanted[0] != architectureOf(to)
	if forOthers && !s.index.pullsForOthers(to.Link) {
		return nil, routing.TooOld(to.Link, "runner", "images of another architecture")
	}
	if (s.directs(to.Link) || forOthers) && s.index.mayPull(Location{name: name}, to.Link.Name) {
		return once(ctx, &s.flights, to, []string{"pull", name, fmt.Sprint(wanted)}, func(ctx context.Context) (*skerryv1.Image, error) {
			m, release := s.manifests.use(wanted, name, true)
			defer release()
			return s.pull(ctx, to, m)
		})
	}
	res, err := routing.Forward(ctx, to, &skerryv1.PullImageRequest{Reference: ref, Platform: platformFor(to, wanted)}, to.Link.Images.PullImage, routing.Repeatable)
	if err != nil {
		return nil, err
	}
	s.index.Changed(ctx, to.Link)
	return res.Msg.GetImage(), nil
}

func (s *Supplier) pull(ctx context.Context, to routing.Target, m *manifest) (*skerryv1.Image, error) {
	defer s.manifests.forget(m)
	m, err := s.manifests.await(ctx, m, to)
	if err != nil {
		return nil, err
	}
	layers := delivery{copier: s.copier, to: to, reference: m.key.name}
	release, err := layers.run(ctx, m.layers)
	defer release()
	if err != nil {
		return nil, err
	}
	req := &skerryv1.CompletePullRequest{Reference: m.key.name, Manifest: m.response.GetManifest(), Config: m.response.GetConfig(), Variants: m.response.GetVariants()}
	res, err := routing.Forward(ctx, to, req, to.Link.ImageSupply.CompletePull, routing.Repeatable)
	if err != nil {
		return nil, err
	}
	s.index.Changed(ctx, to.Link)
	return res.Msg.GetImage(), nil
}

// Preview adds what the registry says to a location: the variants, and the layers of the best wanted one.
func (s *Supplier) Preview(ctx context.Context, to routing.Target, at Location, wanted []string) (Location, error) {
	at.wanted = wanted
	by := to
	if !s.index.follows(to.Link) || to.Link.IsPilot || !s.index.mayPull(at, to.Link.Name) {
		pullers := slices.DeleteFunc(s.pullersFor(ctx, to, at), in(at.older.pullers))
		if len(pullers) == 0 {
			return at, nil
		}
		var err error
		if by, err = s.finder.Router.Reach(to.Workspace.GetAgent(), pullers[0], ""); err != nil {
			return at, err
		}
	}
	m, err := s.manifests.preview(ctx, by, wanted, at.name)
	if err == nil {
		at.Variants = m.response.GetVariants()
		at.current = map[string]*indexedImage{cmp.Or(m.response.GetArchitecture(), architectureOf(to)): {layers: m.layers, trees: true}}
	}
	return at, err
}

// Refuses reports whether a runner cannot pull an image, such as one that lacks its architecture.
// An older runner begins the pull, which a start then joins.
func (s *Supplier) Refuses(ctx context.Context, to routing.Target, ref string) bool {
	var err error
	if s.index.follows(to.Link) {
		_, err = s.manifests.preview(ctx, to, []string{architectureOf(to)}, normalized(ref))
	} else {
		_, err = s.Pull(ctx, to, ref, nil)
	}
	return problem.Of(err).GetReason() == problem.Unsupported
}
