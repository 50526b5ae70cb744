package imagestore

import (
	"context"
	"strings"
	"sync"
	"time"

	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/image/loan"
)

// Borrower keeps the incomplete images, and serves their files to sandboxes.
type Borrower struct {
	store  *Store
	cfg    loan.Config
	mounts *mounts

	mu    sync.Mutex
	loans map[string]*borrowed // by ID
}

func newBorrower(s *Store) *Borrower {
	b := &Borrower{store: s, loans: map[string]*borrowed{}}
	b.cfg = loan.Config{Local: loan.Local{Store: s.cas, Cache: &loan.Cache{Memory: s.cfg.Memory}}, Dial: s.cfg.Dial,
		RetryFor: func() time.Duration { return s.cfg.Settings().RetryFor },
		HasSpace: func(ctx context.Context) bool { return !s.cfg.LowOnSpace(ctx) },
		Fetched:  func(bytes int) { s.metrics.borrowedBytes.Add(float64(bytes)) }}
	b.mounts = &mounts{store: s, socket: loan.Socket{Dir: s.cfg.Probe.Dir, Read: b.read, Stored: b.cfg.Read}}
	return b
}

// open returns the loan of an image. It lasts until release, and then until the image is unpacked or gone.
func (b *Borrower) open(id string) (_ *borrowed, release func(), _ error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	l := b.loans[id]
	if l == nil {
		if err := b.store.begin(); err != nil {
			return nil, nil, err
		}
		l = newBorrowed(b, id)
		b.loans[id] = l
		go b.run(b.store.life, l)
	}
	l.users.Add(1)
	return l, func() { l.users.Add(-1) }, nil
}

// ensure is open for an unfinished image. It returns nil if the store is closed.
func (b *Borrower) ensure(id string) *borrowed {
	l, release, err := b.open(id)
	if err == nil {
		release()
	}
	return l
}

func (b *Borrower) run(ctx context.Context, l *borrowed) {
	defer b.store.tasks.Done()
	defer l.Close()
	for pause.For(ctx, tendEvery) && !b.closeIfDone(l) {
		l.tend(ctx)
	}
}

func (b *Borrower) closeIfDone(l *borrowed) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if l.users.Load() > 0 || b.Unfinished(l.id) {
		return false
	}
	delete(b.loans, l.id)
	b.store.catalog.reportLoan(l.id, nil)
	return true
}

// Unfinished reports whether an image is incomplete, or has not been unpacked since.
func (b *Borrower) Unfinished(id string) bool {
	c := b.store.catalog
	return c.copyOf(id, false) != nil || c.copyOf(id, true) != nil && b.mounts.awaitsOutcome(id)
}

func (b *Borrower) find(id string) *borrowed {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.loans[id]
}

// resume continues the loans of an earlier daemon, and those of repaired images. It also replaces a deleted socket.
func (b *Borrower) resume() error {
	for _, img := range b.store.catalog.all() {
		if b.Unfinished(img.id) {
			b.ensure(img.id)
		}
	}
	for _, t := range b.store.trees.all() {
		if strings.Contains(t.name, indexSuffix) {
			return b.mounts.socket.Listen(b.store.life)
		}
	}
	return nil
}

// Renew implements RenewImageLoan.
func (b *Borrower) Renew(req *skerryv1.RenewImageLoanRequest) {
	if l := b.find(req.GetId()); l != nil {
		l.Lenders.Set(req.GetLenders())
		l.leaving.Store(req.GetUrgent())
	}
}

func (b *Borrower) read(ctx context.Context, r ondemand.Request) (pieces [][]byte, err error) {
	l := b.find(r.Image)
	if l == nil && b.Unfinished(r.Image) { // the daemon is still starting
		l = b.ensure(r.Image)
	}
	if l != nil {
		if base := l.base.Load(); base != nil {
			base.Pacer.NoteRead()
		}
		pieces, err = l.Read(ctx, r)
	} else {
		pieces, err = b.cfg.Read(ctx, r)
	}
	if err != nil && ctx.Err() == nil {
		b.store.metrics.failedReads.Inc()
		b.store.log.ErrorContext(ctx, "no source has served a file that a sandbox reads; start a runner with the whole image",
			"image", r.Image, "agent", r.Agent, "last_error", err)
	}
	return pieces, err
}

// CopyRest implements CompleteImage.
func (b *Borrower) CopyRest(ctx context.Context, req *skerryv1.CompleteImageRequest) (route string, err error) {
	l := b.find(req.GetId())
	if l == nil {
		return "", nil
	}
	route, err = l.copyRest(ctx, req.GetLender())
	err = explain(fieldImage, err)
	if err != nil && ctx.Err() == nil {
		b.store.log.WarnContext(ctx, "an image stays incomplete for now", "image", l.id, "err", err)
		if problem.Of(err).GetReason() != problem.LimitExceeded {
			l.failedCopies.Add(1)
		}
	}
	return route, err
}

// Complete returns when the store has all of an image. It does nothing for one that is complete or unknown.
func (b *Borrower) Complete(ctx context.Context, id string) error {
	return b.hurry(id, func(l *borrowed) error { return l.complete(ctx) })
}

// Finish is Complete for a caller that needs the unpacked layers.
func (b *Borrower) Finish(ctx context.Context, id string) error {
	return b.hurry(id, func(l *borrowed) error {
		if err := l.complete(ctx); err != nil {
			return err
		}
		return l.unpack(ctx)
	})
}

func (b *Borrower) hurry(id string, work func(*borrowed) error) error {
	if !b.Unfinished(id) {
		return nil
	}
	l, release, err := b.open(id)
	if err != nil {
		return err
	}
	defer release()
	holder, drop := b.store.holds.temporary()
	defer drop()
	b.store.catalog.byID(id, holder)
	l.awaited.Add(1)
	defer l.awaited.Add(-1)
	return explain(fieldImage, work(l))
}

// MakeMountable finishes an image that a new sandbox can no longer load on demand.
func (b *Borrower) MakeMountable(ctx context.Context, id string) error {
	if !b.Unfinished(id) {
		return nil
	}
	if img := b.store.catalog.byID(id, ""); img != nil && b.store.cfg.Settings().BorrowFrom > 0 && b.mounts.check(ctx) == nil {
		if _, err := b.mounts.spec(ctx, img); err == nil {
			return b.mounts.socket.Listen(b.store.life) //nolint:contextcheck // it outlasts the call
		}
	}
	return b.Finish(ctx, id)
}
