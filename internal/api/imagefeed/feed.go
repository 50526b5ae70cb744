// Package imagefeed is a runner's end of WatchImages. It tracks which images each coordinator has not
// been sent yet, and the work that waits for a coordinator to supply an image.
package imagefeed

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// leaderWait is how long demands wait for another leader when the last watch has ended.
	leaderWait = 10 * time.Second
	// messageBytes is the size from which a change continues in another message.
	messageBytes = 512 << 10
)

// Key identifies one owner's copy of an image.
type Key struct{ Agent, ID string }

// Catalog has a runner's images. Its lock is held around the other methods and around Feed.Changed,
// so a name that moves between two images is one change.
type Catalog interface {
	sync.Locker
	Keys() []Key
	// Describe returns nil for an image that is gone.
	Describe(Key) *skerryv1.IndexedImage
	Access() *skerryv1.ImageAccess
}

// Feed is safe for concurrent use. The zero value is ready.
type Feed struct {
	mu      sync.Mutex
	changes uint64
	watches map[*watch]struct{}
	// begun counts all watches so far.
	begun   uint64
	demands map[variant]*demand
}

// watch has what one stream has not sent.
type watch struct {
	images  map[Key]struct{}
	demands []*skerryv1.ImageDemand
	wake    chan struct{}
}

type variant struct{ reference, architecture string }

type demand struct {
	message *skerryv1.ImageDemand
	ended   chan struct{}
	failure error
}

// Changed begins a new revision with some images. Without any, it reports a change of the catalog's Access.
func (f *Feed) Changed(images ...Key) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.publish(func(w *watch) {
		for _, key := range images {
			w.images[key] = struct{}{}
		}
	})
}

// publish needs mu.
func (f *Feed) publish(add func(*watch)) {
	f.changes++
	for w := range f.watches {
		add(w)
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
}

// Revision is never 0.
func (f *Feed) Revision() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changes + 1
}

// Watch sends all images and demands, and then each change, until ctx ends.
func (f *Feed) Watch(ctx context.Context, c Catalog, send func(*skerryv1.WatchImagesResponse) error) error {
	w := f.begin(c)
	defer f.end(w)
	var access *skerryv1.ImageAccess
	for {
		change := f.take(c, w)
		if proto.Equal(change.Access, access) {
			change.Access = nil
		} else {
			access = change.Access
		}
		if err := sendInParts(change, send); err != nil {
			return err
		}
		select {
		case <-w.wake:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (f *Feed) begin(c Catalog) *watch {
	c.Lock()
	defer c.Unlock()
	w := &watch{images: map[Key]struct{}{}, wake: make(chan struct{}, 1)}
	for _, key := range c.Keys() {
		w.images[key] = struct{}{}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.watches == nil {
		f.watches, f.demands = map[*watch]struct{}{}, map[variant]*demand{}
	}
	for _, d := range f.demands {
		w.demands = append(w.demands, d.message)
	}
	f.watches[w] = struct{}{}
	f.begun++
	return w
}

func (f *Feed) end(w *watch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.watches, w)
	if begun := f.begun; len(f.watches) == 0 && len(f.demands) > 0 {
		time.AfterFunc(leaderWait, func() { f.endDemands(func(*demand) bool { return f.begun == begun }) })
	}
}

func (f *Feed) take(c Catalog, w *watch) *skerryv1.WatchImagesResponse {
	c.Lock()
	defer c.Unlock()
	f.mu.Lock()
	change := &skerryv1.WatchImagesResponse{Demands: w.demands, Revision: f.changes + 1}
	keys := slices.Collect(maps.Keys(w.images))
	w.images, w.demands = map[Key]struct{}{}, nil
	f.mu.Unlock()
	change.Access = c.Access()
	for _, key := range keys {
		image := c.Describe(key)
		if image == nil {
			image = &skerryv1.IndexedImage{Id: key.ID, Agent: key.Agent, Removed: true}
		}
		change.Images = append(change.Images, image)
	}
	return change
}

func sendInParts(change *skerryv1.WatchImagesResponse, send func(*skerryv1.WatchImagesResponse) error) error {
	first, size := 0, 0
	for i, image := range change.Images {
		if size >= messageBytes {
			if err := send(&skerryv1.WatchImagesResponse{Images: change.Images[first:i]}); err != nil {
				return err
			}
			first, size = i, 0
		}
		size += proto.Size(image)
	}
	change.Images = change.Images[first:]
	return send(change)
}

// Demand waits while a coordinator supplies the image of a normalized reference, and returns the last
// failure of its pull. It does not wait if none watches. The image can be missing without an error.
func (f *Feed) Demand(ctx context.Context, agent, reference, architecture string) error {
	f.mu.Lock()
	key := variant{reference, architecture}
	d := f.demands[key]
	if d == nil && len(f.watches) > 0 {
		d = &demand{message: &skerryv1.ImageDemand{Id: f.changes, Agent: agent, Reference: reference, Architecture: architecture}, ended: make(chan struct{})}
		f.demands[key] = d
		f.publish(func(w *watch) { w.demands = append(w.demands, d.message) })
	}
	f.mu.Unlock()
	if d == nil {
		return nil
	}
	select {
	case <-d.ended:
		return d.failure
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Failed records why a step of a pull has failed, so that the work that waits does not repeat it.
func (f *Feed) Failed(reference string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for key, d := range f.demands {
		if key.reference == reference {
			d.failure = err
		}
	}
}

// EndDemand lets the work that waits continue.
func (f *Feed) EndDemand(id uint64) {
	f.endDemands(func(d *demand) bool { return d.message.GetId() == id })
}

// endDemands calls match under mu.
func (f *Feed) endDemands(match func(*demand) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for key, d := range f.demands {
		if match(d) {
			close(d.ended)
			delete(f.demands, key)
		}
	}
}
