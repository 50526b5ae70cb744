package imagestore

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/linux/ondemand"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/image/loan"
)

const (
	// tendEvery is how often a loan's state is checked, and reportReadsEvery how often new reads are reported.
	tendEvery, reportReadsEvery = 200 * time.Millisecond, time.Second
	// copyAtLatest is how long steady reads delay the request for a background copy.
	copyAtLatest = 30 * time.Second
	// A background copy needs another source after this time without lenders, or after so many failures.
	aloneFor, maxFailedCopies = 30 * time.Second, 3
	// tryAgainAfter separates the pulls of a starved image, and the attempts to unpack a complete one.
	tryAgainAfter = 30 * time.Second
)

// borrowed is the loan of one image, for all its owners.
type borrowed struct {
	*loan.Image

	store *Store
	id    string
	began time.Time
	// users counts the callers of Borrower.open.
	users        atomic.Int32
	failedCopies atomic.Int32
	hasIndex     atomic.Bool
	// awaited counts the callers that wait for the whole image, and leaving is RenewImageLoanRequest.urgent.
	awaited atomic.Int32
	leaving atomic.Bool
	// flat is set if commands use the image, which then need its flat tree.
	flat atomic.Bool
	// base is set by follow.
	base atomic.Pointer[borrowed]
	// working has an element during a copy or an unpacking.
	working chan struct{}

	// Only tend uses the following fields.
	reported                                   *skerryv1.ImageLoan
	reportedParts                              int
	reportedAt, hadLenders, pulled, unpackedAt time.Time
}

func newBorrowed(b *Borrower, id string) *borrowed {
	now := time.Now()
	return &borrowed{Image: loan.NewImage(b.store.life, &b.cfg), store: b.store, id: id, began: now, hadLenders: now, working: make(chan struct{}, 1)}
}

func (l *borrowed) setIndex(data []byte) {
	index, _ := ondemand.ParseIndex(data) // reads work without it
	l.SetIndex(index)
	l.hasIndex.Store(true)
}

func (l *borrowed) urgent() bool { return l.awaited.Load() > 0 || l.leaving.Load() }

// tend reports an incomplete image to the coordinator, and unpacks a complete one.
func (l *borrowed) tend(ctx context.Context) {
	s := l.store
	img := s.catalog.copyOf(l.id, false)
	if img == nil {
		l.unpackIfDue(ctx)
		return
	}
	state := l.state(img)
	l.report(state)
	switch {
	case !state.Active:
		l.SetIndex(nil)
		l.hasIndex.Store(false)
	case !l.hasIndex.Load() && l.users.Load() == 0:
		index, _ := readIndex(ctx, s.cas, img) // see setIndex
		l.setIndex(index)
	}
	if state.Starved {
		l.askRegistry(ctx, img.Loan.Reference)
	}
}

func (l *borrowed) isActive(img *image) bool {
	used := l.store.holds.has(l.id) || time.Since(img.lastUsed()) < grace
	return used || len(l.working) > 0
}

func (l *borrowed) state(img *image) *skerryv1.ImageLoan {
	state := &skerryv1.ImageLoan{Lenders: l.Lenders.Names(), Reference: img.Loan.Reference}
	state.Active = l.isActive(img)
	if len(state.Lenders) > 0 || !state.Active {
		l.hadLenders = time.Now()
	}
	if len(state.Lenders) == 0 {
		state.Lenders = cmp.Or(l.reported, &skerryv1.ImageLoan{Lenders: img.Loan.Lenders}).GetLenders()
	}
	due := l.reported.GetWantsCopy() || l.users.Load() == 0 && l.Pacer.Quiet() || time.Since(l.began) > copyAtLatest
	state.WantsCopy = state.Active && due && !l.awaitsBase() && l.store.cfg.Settings().BackgroundCopy
	stuck := time.Since(l.hadLenders) > aloneFor || l.failedCopies.Load() >= maxFailedCopies
	state.Starved = l.Patience.Starved() || state.WantsCopy && stuck
	return state
}

func (l *borrowed) report(state *skerryv1.ImageLoan) {
	reads, parts := l.History.Lists()
	if proto.Equal(state, l.reported) && (parts == l.reportedParts || time.Since(l.reportedAt) < reportReadsEvery) {
		return
	}
	l.reported, l.reportedParts, l.reportedAt = state, parts, time.Now()
	report := proto.CloneOf(state)
	report.Reads = reads
	l.store.catalog.reportLoan(l.id, report)
}

// askRegistry starts a full pull, which completes the image. Reads find each file as soon as it is stored.
func (l *borrowed) askRegistry(ctx context.Context, reference string) {
	s := l.store
	if l.Patience.Pulling.Load() {
		l.pulled = time.Now()
	}
	if time.Since(l.pulled) < tryAgainAfter || !s.Allows(reference) {
		return
	}
	l.pulled = time.Now()
	l.Patience.Pulling.Store(true)
	l.background(func() {
		defer l.Patience.Pulling.Store(false)
		s.log.WarnContext(ctx, "no runner serves an incomplete image, so it is pulled", "image", reference)
		_, _ = s.Pull(ctx, "", reference) // it logs a failure
	})
}

func (l *borrowed) unpackIfDue(ctx context.Context) {
	s := l.store
	if time.Since(l.unpackedAt) < tryAgainAfter || !s.Borrower.Unfinished(l.id) {
		return
	}
	l.Lenders.Set(nil)
	l.leaving.Store(false)
	if err := l.unpack(ctx); err != nil && ctx.Err() == nil {
		s.log.WarnContext(ctx, "a complete image is not unpacked yet", "image", l.id, "err", err)
	}
	l.unpackedAt = time.Now()
}

// background runs a task, unless the store is closed.
func (l *borrowed) background(task func()) {
	if l.store.begin() == nil {
		go func() {
			defer l.store.tasks.Done()
			task()
		}()
	}
}
