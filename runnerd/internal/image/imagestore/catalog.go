package imagestore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"skerry.internal/cas"
	"skerry.internal/internal/api/imagefeed"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const maxNames = 1000

// catalog indexes the pinned images. A change is durable before it is visible.
type catalog struct {
	store *cas.Store
	holds *holds
	usage *usageLog
	// runs has the native architecture, and then the emulated ones.
	runs []string
	// writing is held for a whole change, and mu only while the maps are used.
	writing sync.Mutex
	// unreadable has the trees of the damaged images that are not indexed, by pin. writing guards it.
	unreadable map[string]cas.Digest
	// damagedAtStart has their IDs, and does not change.
	damagedAtStart []string

	mu     sync.Mutex
	images map[string]map[string]*image // by ID and owner
	names  map[nameKey]*image
	ledger ledger
	memory familyMemory
	// loans has the state of the incomplete images, by ID.
	loans map[string]*skerryv1.ImageLoan
	// feed reports each change of images and names to the coordinator.
	feed imagefeed.Feed

	garbage garbage
	// releases counts the events after which an eviction may free more.
	releases atomic.Int64
}

func loadCatalog(ctx context.Context, store *cas.Store, holds *holds, usage *usageLog, log *slog.Logger) (*catalog, error) {
	c := &catalog{store: store, holds: holds, usage: usage, images: map[string]map[string]*image{}, names: map[nameKey]*image{}, ledger: newLedger(),
		memory: newFamilyMemory(), unreadable: map[string]cas.Digest{}, loans: map[string]*skerryv1.ImageLoan{}}
	pins, err := store.Pinned(ctx)
	for _, p := range pins {
		if p.Lease || !strings.HasPrefix(p.Name, pinPrefix) {
			continue
		}
		img, err := readImage(ctx, store, p.Tree)
		if err != nil {
			log.ErrorContext(ctx, "a stored image is unreadable", "pin", p.Name, "err", err)
			id, _ := parsePin(p.Name)
			c.unreadable[p.Name] = p.Tree
			c.damagedAtStart = append(c.damagedAtStart, id)
			continue
		}
		c.index(img)
	}
	usage.restore(c.all())
	// A crash can leave a name on the image that had it before.
	for _, img := range c.all() {
		if err := c.dropMovedNames(ctx, img); err != nil {
			log.WarnContext(ctx, "an image keeps an old name", "image", img.id, "err", err)
		}
	}
	return c, errors.Join(err, ctx.Err())
}

// index makes img visible, and returns the images whose names it took.
func (c *catalog) index(img *image) (losers []*image) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unindex(img)
	if c.images[img.id] == nil {
		c.images[img.id] = map[string]*image{}
	}
	c.images[img.id][img.Agent] = img
	c.feed.Changed(img.key())
	c.ledger.count(img, 1)
	c.memory.count(img, 1)
	for text, n := range img.Names {
		key := img.nameKey(text)
		other := c.names[key]
		if other != nil && other.Names[text].Given.After(n.Given) {
			continue
		}
		if c.names[key] = img; other != nil && !slices.Contains(losers, other) {
			losers = append(losers, other)
			c.feed.Changed(other.key())
		}
	}
	return losers
}

// unindex removes the owner's copy of img. The caller holds mu.
func (c *catalog) unindex(img *image) {
	old := c.images[img.id][img.Agent]
	if old == nil {
		return
	}
	c.feed.Changed(old.key())
	c.ledger.count(old, -1)
	c.memory.count(old, -1)
	for text := range old.Names {
		if key := old.nameKey(text); c.names[key] == old {
			delete(c.names, key)
		}
	}
	if delete(c.images[img.id], img.Agent); len(c.images[img.id]) == 0 {
		delete(c.images, img.id)
	}
}

func (c *catalog) all() (images []*image) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, owners := range c.images {
		images = slices.AppendSeq(images, maps.Values(owners))
	}
	return images
}

func (c *catalog) sizes() map[string]uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.ledger.sums)
}

// owned returns an owner's image, even a deleted one, or nil.
func (c *catalog) owned(agent string, r ref) *image {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lookup(agent, r)
}

func (c *catalog) lookup(agent string, r ref) *image {
	if r.id != "" {
		return c.images[r.id][agent]
	}
	if agent == "" {
		return c.variant(r)
	}
	return c.names[nameKey{agent: agent, name: r.named.String()}]
}

// find returns the image that an agent means, or nil. The agent's own comes before a
// registry's. If holder is not empty, it holds the image.
func (c *catalog) find(agent string, r ref, holder string) *image {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, owner := range [...]string{agent, ""} {
		if img := c.lookup(owner, r); img != nil && !img.Deleted {
			if holder != "" {
				img.usedBy(userKey(agent))
			}
			return c.held(img, holder)
		}
	}
	return nil
}

// byID is find for any owner's image, even a deleted one. It prefers a registry's.
func (c *catalog) byID(id, holder string) *image {
	c.mu.Lock()
	defer c.mu.Unlock()
	if img := c.anyCopy(id); img != nil {
		return c.held(img, holder)
	}
	return nil
}

// holdAgain is byID for a holder that had the image before. That is no new use, so a discarded image stays discarded.
func (c *catalog) holdAgain(id, holder string) *image {
	c.mu.Lock()
	defer c.mu.Unlock()
	img := c.anyCopy(id)
	if img != nil {
		c.holds.add(holder, id)
	}
	return img
}

// anyCopy prefers a registry's copy of an image. The caller holds mu.
func (c *catalog) anyCopy(id string) *image {
	owners := c.images[id]
	if len(owners) == 0 {
		return nil
	}
	return owners[slices.Min(slices.Collect(maps.Keys(owners)))]
}

// layer returns a blob that serves as l, from a registry's image or one of owner's. It is zero if there is none.
func (c *catalog) layer(owner string, l Layer) blob {
	c.mu.Lock()
	defer c.mu.Unlock()
	if users := c.ledger.blobs[l.Digest].users; users[""]+users[owner] == 0 {
		return blob{}
	}
	for _, owners := range c.images {
		for _, img := range [...]*image{owners[""], owners[owner]} {
			if img != nil && img.Loan == nil && img.blobs[l.Digest].serves(l) {
				return img.blobs[l.Digest]
			}
		}
	}
	return blob{}
}

func (c *catalog) held(img *image, holder string) *image {
	if holder != "" {
		c.holds.add(holder, img.id)
		c.want(img)
	}
	return img
}

// touch marks the images with these IDs as used, and reports whether any is deleted or discarded.
func (c *catalog) touch(ids []string) (deleted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range ids {
		for _, img := range c.images[id] {
			img.touch()
			img.used.ended.Store(true)
			c.usage.save(img)
			deleted = deleted || img.Deleted || img.isDiscarded()
			c.releases.Add(1)
		}
	}
	return deleted
}

// add stores an image, or adds its names to the owner's copy. A name belongs to the image
// that got it last. A complete copy also completes those of other owners.
func (c *catalog) add(ctx context.Context, img *image) (*image, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	next := img.edited()
	clear(next.Names)
	if old := c.owned(img.Agent, ref{id: img.id}); old != nil {
		next.record, next.used = old.edited().record, old.used
		next.usedBy(img.SoleUser)
	}
	next.Deleted, next.Loan = false, img.Loan
	if whole := c.copyOf(img.id, true); whole != nil && img.Loan != nil {
		next.blobs, next.Loan = whole.blobs, nil
	}
	c.expect(next)
	c.mu.Lock()
	for text, n := range img.Names {
		if other := c.names[img.nameKey(text)]; other == nil || !other.Names[text].Given.After(n.Given) {
			next.Names[text] = n
		}
	}
	c.mu.Unlock()
	if len(next.Names) > maxNames {
		return nil, problem.Limit("name", fmt.Sprint(maxNames, " names of one image"), "delete a name first")
	}
	if err := c.write(ctx, next); err != nil {
		return nil, err
	}
	return next, c.shareLayers(ctx, c.copyOf(img.id, true))
}

func (c *catalog) write(ctx context.Context, img *image) error {
	if err := img.save(ctx, c.store); err != nil {
		return err
	}
	c.usage.save(img)
	delete(c.unreadable, img.pin())
	var errs []error
	for _, loser := range c.index(img) {
		errs = append(errs, c.dropMovedNames(context.WithoutCancel(ctx), loser))
	}
	return errors.Join(errs...)
}

func (c *catalog) dropMovedNames(ctx context.Context, img *image) error {
	next := img.edited()
	c.mu.Lock()
	maps.DeleteFunc(next.Names, func(text string, _ name) bool { return c.names[img.nameKey(text)] != img })
	c.mu.Unlock()
	if len(next.Names) == len(img.Names) {
		return nil
	}
	return c.write(ctx, next)
}

// delete removes a name, and the image with its last name or for an ID. An image in use stays hidden.
func (c *catalog) delete(ctx context.Context, agent string, r ref) error {
	return c.deleteIf(ctx, agent, r, func(*image) bool { return true })
}

func (c *catalog) deleteIf(ctx context.Context, agent string, r ref, match func(*image) bool) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	img := c.owned(agent, r)
	if img == nil || !match(img) {
		return nil
	}
	next := img.edited()
	if r.id != "" {
		clear(next.Names)
	} else {
		delete(next.Names, r.named.String())
	}
	if next.Deleted = len(next.Names) == 0; next.Deleted {
		if dropped, err := c.unpin(ctx, img); dropped || err != nil {
			return err
		}
	}
	return c.write(ctx, next)
}

// evict removes an image unless it is held or has changed.
func (c *catalog) evict(ctx context.Context, img *image) (bool, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	return c.unpin(ctx, img)
}

func (c *catalog) unpin(ctx context.Context, img *image) (bool, error) {
	c.mu.Lock()
	free := c.images[img.id][img.Agent] == img && (!c.holds.has(img.id) || len(c.images[img.id]) > 1)
	var unused int64
	if free {
		c.unindex(img)
		unused = c.ledger.unusedBytes(img)
	}
	c.mu.Unlock()
	if !free {
		return false, nil
	}
	if err := c.store.Unpin(ctx, img.pin()); err != nil && !errors.Is(err, cas.ErrNotFound) {
		c.index(img)
		return false, err
	}
	c.garbage.add(unused)
	c.releases.Add(1)
	return true, nil
}

// saveUse writes an image's last use, so that it is known even without the usageLog.
func (c *catalog) saveUse(ctx context.Context, img *image) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	if c.owned(img.Agent, ref{id: img.id}) != img {
		return nil
	}
	return c.write(ctx, img.edited())
}
