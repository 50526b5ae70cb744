package images

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// largeCopy is the size from which a copy is large. Smaller ones have their own limits, so that a
	// fork does not wait behind whole images.
	largeCopy = 8 << 20
	// copiesPerSource and relayedCopies limit the large copies from one runner, and through the
	// leader. Twice as many small ones can run besides.
	copiesPerSource, relayedCopies = 4, 16
	// layersPerImage is how many layers of one image a runner receives concurrently.
	layersPerImage = 4
	// maxSources is how many runners one copy tries.
	maxSources = 3
	// A download that takes longer than downloadPatience, and its size at slowDownload bytes per
	// second, no longer keeps another runner from trying.
	downloadPatience, slowDownload = 2 * time.Minute, 1 << 20
	// relayMemory is how long a source counts as not directly reachable after a copy from it was relayed.
	relayMemory = 10 * time.Minute
	// retrySpread, for each waiting claim, spreads their retries so that thousands do not occupy the leader.
	retrySpread = 100 * time.Microsecond
)

var errNoSource = errors.New("no runner has a copy")

// offer is a runner that has an image or a layer. The zero offer stands for the registry.
type offer struct {
	link *links.Link
	peer *skerryv1.PeerAddress
	// tree is that of a layer, or of an image that the runner has lent.
	tree string
}

// claim asks for the source of one image or layer.
type claim struct {
	offers func() []offer
	bytes  int64
	// tried has the receiver, and the sources that have failed.
	tried []string
	// download is the layer, if the receiver may get it from the registry.
	download layer
	// receiving counts the image's claims that have a source. The lock of sources guards it.
	receiving *int
}

// outlet has a limit of concurrent copies. Its runner is empty for the leader's relay.
type outlet struct {
	runner string
	large  bool
}

func (o outlet) limit() int {
	n := copiesPerSource
	if o.runner == "" {
		n = relayedCopies
	}
	if o.large {
		return n
	}
	return 2 * n
}

// sources decides where each copy comes from, and who downloads a layer.
type sources struct {
	mu        sync.Mutex
	copies    map[outlet]int
	downloads map[layer]bool
	// relayed has the time until which a runner counts as not directly reachable.
	relayed map[string]time.Time
	// freed is closed and replaced when a copy or download ends.
	freed   chan struct{}
	waiting int
}

func newSources() *sources {
	return &sources{copies: map[outlet]int{}, downloads: map[layer]bool{}, relayed: map[string]time.Time{}, freed: make(chan struct{})}
}

// acquire waits for a source. The caller adds the receiver to the index before it calls release,
// so that the claims that wait can copy from it.
func (s *sources) acquire(ctx context.Context, c *claim) (from offer, release func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ctx.Err() == nil {
		if *c.receiving < layersPerImage {
			from, release, err = s.try(c)
			if release != nil || err != nil {
				return from, release, err
			}
		}
		s.wait(ctx)
	}
	return offer{}, nil, ctx.Err()
}

// wait releases mu meanwhile.
func (s *sources) wait(ctx context.Context) {
	s.waiting++
	freed, spread := s.freed, time.Duration(s.waiting)*retrySpread
	s.mu.Unlock()
	select {
	case <-freed:
		pause.For(ctx, rand.N(spread))
	case <-ctx.Done():
	}
	s.mu.Lock()
	s.waiting--
}

// try needs mu. It returns neither release nor an error if the claim must wait.
func (s *sources) try(c *claim) (from offer, release func(), err error) {
	var offers []offer
	if len(c.tried) <= maxSources {
		offers = slices.DeleteFunc(c.offers(), func(o offer) bool { return slices.Contains(c.tried, o.link.Name) })
	}
	switch {
	case len(offers) > 0:
		from, release = s.beginCopy(c, offers)
		return from, release, nil
	case c.download == layer{}:
		return offer{}, nil, errNoSource
	case s.downloads[c.download]:
		return offer{}, nil, nil
	}
	return offer{}, s.beginDownload(c), nil
}

// beginCopy prefers a source that needs no relay, and then the one with the fewest copies.
func (s *sources) beginCopy(c *claim, offers []offer) (from offer, release func()) {
	var best []outlet
	now, large := time.Now(), c.bytes >= largeCopy
	for _, o := range offers {
		path := []outlet{{o.link.Name, large}}
		if s.needsRelay(o, now) {
			path = append(path, outlet{large: large})
		}
		if slices.ContainsFunc(path, func(at outlet) bool { return s.copies[at] >= at.limit() }) {
			continue
		}
		if best == nil || len(path) < len(best) || len(path) == len(best) && s.copies[path[0]] < s.copies[best[0]] {
			from, best = o, path
		}
	}
	if best == nil {
		return offer{}, nil
	}
	count := func(change int) {
		*c.receiving += change
		for _, at := range best {
			s.copies[at] += change
			if s.copies[at] == 0 {
				delete(s.copies, at)
			}
		}
	}
	count(1)
	return from, func() { s.free(func() { count(-1) }) }
}

func (s *sources) beginDownload(c *claim) (release func()) {
	*c.receiving++
	s.downloads[c.download] = true
	unblock := sync.OnceFunc(func() { delete(s.downloads, c.download) })
	overdue := time.AfterFunc(downloadPatience+time.Duration(c.bytes/slowDownload)*time.Second, func() { s.free(unblock) })
	return func() {
		overdue.Stop()
		s.free(func() {
			*c.receiving--
			unblock()
		})
	}
}

// free makes a change under mu, and wakes the claims that wait.
func (s *sources) free(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	close(s.freed)
	s.freed = make(chan struct{})
}

// noteRoute records how a copy from a source has travelled.
func (s *sources) noteRoute(from offer, route string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case route == skerryv1.RouteDirect:
		delete(s.relayed, from.link.Name)
	case route == skerryv1.RouteRelay && from.peer.GetAddress() != "":
		now := time.Now()
		maps.DeleteFunc(s.relayed, func(_ string, until time.Time) bool { return until.Before(now) })
		s.relayed[from.link.Name] = now.Add(relayMemory)
	}
}

// needsRelay needs mu.
func (s *sources) needsRelay(o offer, now time.Time) bool {
	return o.peer.GetAddress() == "" || now.Before(s.relayed[o.link.Name])
}

// direct reports whether other runners can reach a source, as far as is known.
func (s *sources) direct(o offer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.needsRelay(o, time.Now())
}
