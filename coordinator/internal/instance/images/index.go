package images

import (
	"context"
	"maps"
	"slices"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Index is the leader's copy of the runners' lists of images. A runner is in it before it gets calls.
type Index struct {
	// Names has the agents' names, also those on runners that have disconnected.
	Names *Names

	links links.Directory

	mu      sync.RWMutex
	runners map[string]*inventory
	// unindexed are the connected runners that are too old to report their images.
	unindexed map[string]*links.Link
	catalog   catalog
	groups    pullGroups
	// pools has the architecture of each pool's latest pilot.
	pools map[string]string
}

// NewIndex returns an empty Index.
func NewIndex(store statestore.Store, connected links.Directory, damage *links.Damage) *Index {
	return &Index{Names: newNames(store, damage), links: connected, runners: map[string]*inventory{}, unindexed: map[string]*links.Link{}, groups: pullGroups{}, pools: map[string]string{},
		catalog: newCatalog()}
}

// connect adds a runner with its first report, which is nil if it sends none.
func (x *Index) connect(l *links.Link, first *skerryv1.WatchImagesResponse) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.remove(l.Name)
	if first == nil {
		x.unindexed[l.Name] = l
		x.Names.forget(l.Name)
		return
	}
	inv := &inventory{link: l, images: map[ownedName]*indexedImage{}, layers: map[layer]heldLayer{}, advanced: make(chan struct{})}
	x.runners[l.Name] = inv
	if l.IsPilot {
		x.pools[x.Names.store.Read().Pilot(l.Name).GetPool()] = first.GetAccess().GetArchitecture()
	}
	x.Names.connect(l, first.GetImages())
	x.apply(inv, first)
}

// disconnect does nothing if a newer link has replaced l.
func (x *Index) disconnect(l *links.Link) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.of(l) != nil || x.unindexed[l.Name] == l {
		x.remove(l.Name)
		x.Names.disconnect(l.Name)
	}
}

// of needs mu. It returns nil for a link that has ended or is not indexed.
func (x *Index) of(l *links.Link) *inventory {
	if inv := x.runners[l.Name]; inv != nil && inv.link == l {
		return inv
	}
	return nil
}

// remove needs mu.
func (x *Index) remove(runner string) {
	delete(x.unindexed, runner)
	inv := x.runners[runner]
	if inv == nil {
		return
	}
	delete(x.runners, runner)
	for _, img := range inv.images {
		x.catalog.remove(inv, img)
	}
	for l := range inv.layers { // those of pulls in flight
		drop(x.catalog.offered, l, inv)
	}
	x.groups.leave(inv)
	close(inv.advanced)
}

// update applies a further report.
func (x *Index) update(l *links.Link, change *skerryv1.WatchImagesResponse) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if inv := x.of(l); inv != nil {
		x.Names.update(l.Name, change.GetImages())
		x.apply(inv, change)
	}
}

// apply needs mu.
func (x *Index) apply(inv *inventory, change *skerryv1.WatchImagesResponse) {
	for _, m := range change.GetImages() {
		if old := inv.images[ownedName{m.GetAgent(), m.GetId()}]; old != nil {
			x.catalog.remove(inv, old)
		}
		if !m.GetRemoved() {
			x.catalog.add(inv, m)
		}
	}
	if access := change.GetAccess(); access != nil {
		inv.peer, inv.lends, inv.borrowsFrom = access.GetPeer(), access.GetLends(), access.GetBorrowsFromBytes()
		x.groups.join(inv, access)
	}
	close(inv.advanced)
	inv.revision, inv.advanced = change.GetRevision(), make(chan struct{})
}

// progress returns a nil channel for a link that is not indexed.
func (x *Index) progress(l *links.Link) (revision uint64, advanced <-chan struct{}) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if inv := x.of(l); inv != nil {
		return inv.revision, inv.advanced
	}
	return 0, nil
}

// follows reports whether a runner serves ImageSupplyService.
func (x *Index) follows(l *links.Link) bool {
	_, advanced := x.progress(l)
	return advanced != nil
}

// Read waits until the index has all changes that a runner has made so far.
func (x *Index) Read(ctx context.Context, l *links.Link) error {
	if !l.MovesInstances() && !x.follows(l) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	res, err := l.ImageSupply.GetImageRevision(ctx, connect.NewRequest(&skerryv1.GetImageRevisionRequest{}))
	if err != nil {
		return err
	}
	for {
		revision, advanced := x.progress(l)
		if advanced == nil {
			return rpcerr.Unreachable(l.Name)
		}
		if revision >= res.Msg.GetRevision() {
			return nil
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Changed follows a call that has changed a runner's images, so that the caller's next call sees the change.
func (x *Index) Changed(ctx context.Context, l *links.Link) {
	_ = x.Read(ctx, l) // the change has succeeded, and a runner that fails now reports it when it reconnects
}

// ReadAll is Read for all connected runners. It ignores those that fail.
func (x *Index) ReadAll(ctx context.Context) {
	task.Each(x.links.All(), links.MaxConcurrent, func(_ int, l *links.Link) { _ = x.Read(ctx, l) })
}

// OnlyOn is Names.OnlyOn.
func (x *Index) OnlyOn(runner string, keeps func(other string) bool) []*skerryv1.ImageName {
	return x.Names.OnlyOn(runner, keeps)
}

// Complete reports whether all connected runners that store images are indexed.
func (x *Index) Complete() bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return len(x.unindexed) == 0
}

func (x *Index) unindexedRunners() []string {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return slices.Collect(maps.Keys(x.unindexed))
}

// holdLayer offers a registry's layer that a runner has received, until its image is in the index.
func (x *Index) holdLayer(link *links.Link, l layer, tree string) (release func()) {
	count := func(change int32, tree string) {
		x.mu.Lock()
		defer x.mu.Unlock()
		if inv := x.of(link); inv != nil {
			x.catalog.count(inv, l, change, true, tree)
		}
	}
	count(1, tree)
	return func() { count(-1, "") }
}
