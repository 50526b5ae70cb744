package loan

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/cas/peer"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// firstStall is the silence after which a read tries the next lender. It doubles, up to 40 s, each time that a lender reaches it.
const firstStall, stallDoublings = 5 * time.Second, 3

// ErrNoLender means that the coordinator has named none.
var ErrNoLender = errors.New("no connected runner has the whole image")

// Remote is a part of transfer.Remote.
type Remote interface {
	Read(ctx context.Context, refs []cas.Ref, stall time.Duration, accept func(peer.Object)) error
	Copy(ctx context.Context, tree cas.Digest, pace func(context.Context) error) (route string, err error)
	Close()
}

// Dialer is transfer.NewRemote.
type Dialer func(source func() *skerryv1.PullSource) Remote

// Lender is one runner that has the whole image.
type Lender struct {
	Remote

	offer  atomic.Pointer[skerryv1.ImageLender]
	stalls atomic.Int32
}

// Offer returns its current tree and grant.
func (l *Lender) Offer() *skerryv1.ImageLender { return l.offer.Load() }

// Lenders are those of one image. It is safe for concurrent use.
type Lenders struct {
	dial Dialer

	mu sync.Mutex
	// all has those that have failed at its end.
	all []*Lender
}

// Set replaces the lenders, and keeps the connections to those that stay.
func (s *Lenders) Set(offers []*skerryv1.ImageLender) {
	s.mu.Lock()
	old := s.all
	s.all = nil
	for _, offer := range offers {
		l := &Lender{}
		if i := slices.IndexFunc(old, func(l *Lender) bool { return sameRunner(l.Offer(), offer) }); i >= 0 {
			l = old[i]
			old = slices.Delete(old, i, i+1)
		} else {
			l.Remote = s.dial(func() *skerryv1.PullSource { return l.Offer().GetSource() })
		}
		l.offer.Store(offer)
		s.all = append(s.all, l)
	}
	s.mu.Unlock()
	for _, l := range old {
		l.Close()
	}
}

func sameRunner(a, b *skerryv1.ImageLender) bool {
	return a.GetSource().GetRunner() == b.GetSource().GetRunner()
}

func (s *Lenders) list() []*Lender {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.all)
}

// Names returns the runners, sorted.
func (s *Lenders) Names() (names []string) {
	for _, l := range s.list() {
		names = append(names, l.Offer().GetSource().GetRunner())
	}
	slices.Sort(names)
	return names
}

// Any calls try for one lender after another, until it succeeds.
func (s *Lenders) Any(ctx context.Context, try func(*Lender) error) error {
	err := ErrNoLender
	for _, l := range s.list() {
		next := try(l)
		if next == nil || ctx.Err() != nil || isLocal(next) {
			return next
		}
		if peer.ReasonOf(err) != peer.Busy { // that one will serve later
			err = next
		}
		s.demote(l)
	}
	return err
}

// AnySlow repeats Any while the lenders are only slow, until it has waited for the longest stall. The
// alternative is a full copy, which would add to their load.
func (s *Lenders) AnySlow(ctx context.Context, try func(*Lender) error) error {
	err := s.Any(ctx, try)
	for range stallDoublings {
		if slow, ok := errors.AsType[*peer.Error](err); !ok || !slow.Retryable() {
			break
		}
		err = s.Any(ctx, try)
	}
	return err
}

// isLocal reports whether this runner has caused a failure, so that no other lender or later attempt helps.
func isLocal(err error) bool {
	return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) || errors.Is(err, layer.ErrNeedsUnpacking) ||
		peer.ReasonOf(err) == "" && problem.Of(err).GetReason() == problem.LimitExceeded
}

func (s *Lenders) demote(l *Lender) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.all, l); i >= 0 {
		s.all = append(slices.Delete(s.all, i, i+1), l)
	}
}

// read asks a lender for the objects in lacking, and removes those that arrive.
func (l *Lender) read(ctx context.Context, lacking map[cas.Digest]cas.Ref, accept func(peer.Object)) error {
	if len(lacking) == 0 {
		return nil
	}
	stalls := l.stalls.Load()
	stall := firstStall << stalls
	err := l.Read(ctx, slices.Collect(maps.Values(lacking)), stall, func(o peer.Object) {
		if _, ok := lacking[o.Ref.Digest]; ok { // a second route sends it again
			delete(lacking, o.Ref.Digest)
			accept(o)
		}
	})
	if peer.ReasonOf(err) == peer.Stalled {
		l.stalls.CompareAndSwap(stalls, min(stalls+1, stallDoublings))
	}
	return err
}

// Objects implements layertree.Objects. It stores nothing, and waits for a lender that is busy.
func (l *Lender) Objects(ctx context.Context, refs []cas.Ref) ([][]byte, error) {
	lacking, found := byDigest(refs), map[cas.Digest][]byte{}
	err := retries.Do(ctx, time.Minute, func(err error) bool { return peer.ReasonOf(err) == peer.Busy }, func() error {
		return l.read(ctx, lacking, func(o peer.Object) { found[o.Ref.Digest] = o.Content })
	})
	objects := make([][]byte, len(refs))
	for i, r := range refs {
		objects[i] = found[r.Digest]
	}
	return objects, err
}

func byDigest(refs []cas.Ref) map[cas.Digest]cas.Ref {
	all := make(map[cas.Digest]cas.Ref, len(refs))
	for _, r := range refs {
		all[r.Digest] = r
	}
	return all
}
