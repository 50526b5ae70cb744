package imagestore

import (
	"context"
	"fmt"
	"sync"
	"time"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Lender keeps complete images while other runners read them.
type Lender struct {
	store *Store

	mu    sync.Mutex
	loans map[lent]terms
}

type terms struct {
	tree  cas.Digest
	until time.Time
}

type lent struct{ agent, id, borrower string }

func (l lent) holder() string { return fmt.Sprintf("loan %q %q %q", l.agent, l.id, l.borrower) }

// Lend implements LendImage, and returns the image's tree.
func (l *Lender) Lend(req *skerryv1.LendImageRequest) (string, error) {
	key, c := lent{req.GetAgent(), req.GetId(), req.GetBorrower()}, l.store.catalog
	if req.GetKeepS() == 0 || key.id == "" {
		l.end(func(other lent, _ terms) bool { return other == key })
		return "", nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	_, renewed := l.loans[key]
	held := c.byID(key.id, key.holder())
	img := c.owned(key.agent, ref{id: key.id})
	if img == nil && renewed { // a deleted copy is dropped if another owner has the same image
		img = held
	}
	if img == nil || img.Loan != nil {
		l.store.holds.release(key.holder())
		return "", notStored(fieldImage, key.id)
	}
	l.loans[key] = terms{img.tree, time.Now().Add(time.Duration(req.GetKeepS()) * time.Second)}
	return img.tree.String(), nil
}

// end ends the loans that match.
func (l *Lender) end(match func(lent, terms) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, t := range l.loans {
		if match(key, t) {
			delete(l.loans, key)
			l.store.Release(key.holder())
		}
	}
}

// Lends reports whether another runner may still read an image from this one.
func (l *Lender) Lends() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.loans) > 0
}

// maintain ends the loans that have expired. It keeps the others' trees from garbage collection,
// because a new name or time replaces an image's pinned tree, but not the one in a grant.
func (l *Lender) maintain(ctx context.Context) error {
	session, err := l.store.cas.NewSession(ctx)
	if err != nil {
		return err
	}
	defer session.End()
	l.end(func(_ lent, t terms) bool { return time.Now().After(t.until) })
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range l.loans {
		session.Has(t.tree, cas.KindDirectory)
	}
	return nil
}
