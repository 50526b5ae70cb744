package imagestore

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/imagefeed"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Inventory reports a store's images to the coordinator, and asks it for those that are missing.
type Inventory struct{ Store *Store }

// Feed has the changes and the demands.
func (v Inventory) Feed() *imagefeed.Feed { return &v.Store.catalog.feed }

// Watch implements WatchImages for a runner whose store is read at peer. Without loans, it leaves out incomplete images.
func (v Inventory) Watch(ctx context.Context, peer *skerryv1.PeerAddress, loans bool, send func(*skerryv1.WatchImagesResponse) error) error {
	c := v.Store.catalog
	return c.feed.Watch(ctx, watchedCatalog{&c.mu, c, v.Store.cfg.Settings, peer, loans, v.Store.Borrower.mounts}, send)
}

// await lets the coordinator supply an image that the agent lacks and the store may pull. If the
// image is still missing without an error, the store must pull it alone.
func (v Inventory) await(ctx context.Context, agent string, r ref) error {
	s := v.Store
	if s.catalog.find(agent, r, "") != nil || !s.Allows(r.text) {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.life, cancel)()
	err := v.Feed().Demand(ctx, agent, r.named.String(), r.architecture)
	// A refusal may be that of another variant, so the store asks the registry itself.
	if s.catalog.find(agent, r, "") != nil || problem.Of(err).GetReason() == problem.Unsupported {
		return nil
	}
	if shared, ok := errors.AsType[*problem.Error](err); ok {
		own := *shared
		if own.Field == fieldReference {
			own.Field = fieldImage
		}
		return &own
	}
	return err
}

// StepFailed counts a pull that has failed before PullResolved.
func (v Inventory) StepFailed(reference string, err error) {
	v.Store.metrics.pulled(time.Time{}, err)
	v.Store.log.Warn("image pull failed", "image", reference, "err", err, "cause", errors.Unwrap(err))
	v.Store.Maintain()
	v.Feed().Failed(reference, err)
}

// Message converts a layer for the API.
func (l Layer) Message() *skerryv1.ImageLayer {
	m := &skerryv1.ImageLayer{Digest: string(l.Digest), DiffId: string(l.DiffID), Size: l.Size}
	if !l.Tree.IsZero() {
		m.Tree = l.Tree.String()
	}
	return m
}

func (img *image) key() imagefeed.Key { return imagefeed.Key{Agent: img.Agent, ID: img.id} }

// watchedCatalog implements imagefeed.Catalog.
type watchedCatalog struct {
	sync.Locker
	catalog  *catalog
	settings func() Settings
	peer     *skerryv1.PeerAddress
	loans    bool
	mounts   *mounts
}

// Keys implements imagefeed.Catalog.
func (w watchedCatalog) Keys() (keys []imagefeed.Key) {
	for _, owners := range w.catalog.images {
		for _, img := range owners {
			keys = append(keys, img.key())
		}
	}
	return keys
}

// Describe implements imagefeed.Catalog.
func (w watchedCatalog) Describe(key imagefeed.Key) *skerryv1.IndexedImage {
	img := w.catalog.images[key.ID][key.Agent]
	switch {
	case img == nil, img.Loan == nil && img.Deleted, img.Loan != nil && !w.loans:
		return nil
	case img.Deleted:
		return &skerryv1.IndexedImage{Id: img.id, Agent: img.Agent, Removed: true, Loan: w.catalog.loanOf(img)}
	}
	m := &skerryv1.IndexedImage{Id: img.id, Agent: img.Agent, Architecture: img.fixed.GetArchitecture(), Loan: w.catalog.loanOf(img)}
	for text, n := range img.Names {
		if w.catalog.names[img.nameKey(text)] == img { // a record loses a moved name later
			m.Names = append(m.Names, &skerryv1.IndexedName{Text: n.Text, Normalized: text, Given: timestamppb.New(n.Given), Cache: n.Cache, Variants: n.Variants})
		}
	}
	for _, l := range img.layerList() {
		m.Layers = append(m.Layers, l.Message())
	}
	return m
}

// Access implements imagefeed.Catalog.
func (w watchedCatalog) Access() *skerryv1.ImageAccess {
	access := &skerryv1.ImageAccess{Architecture: runtime.GOARCH, AnyArchitecture: true, Peer: w.peer, Lends: true, BorrowsFromBytes: w.mounts.borrowsFrom()}
	for _, p := range w.settings().Allow.patterns {
		access.Allowed = append(access.Allowed, p.String())
	}
	return access
}
