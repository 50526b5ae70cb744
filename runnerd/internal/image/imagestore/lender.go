package imagestore

import (
	"fmt"
	"sync"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Lender keeps complete images while other runners read them.
type Lender struct {
	store *Store

	mu sync.Mutex
	// until has the end of each loan.
	until map[lent]time.Time
}

type lent struct{ agent, id, borrower string }

func (l lent) holder() string { return fmt.Sprintf("loan %q %q %q", l.agent, l.id, l.borrower) }

// Lend implements LendImage, and returns the image's tree.
func (l *Lender) Lend(req *skerryv1.LendImageRequest) (string, error) {
	key, c := lent{req.GetAgent(), req.GetId(), req.GetBorrower()}, l.store.catalog
	if req.GetKeepS() == 0 || key.id == "" {
		l.end(func(other lent, _ time.Time) bool { return other == key })
		return "", nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	_, renewed := l.until[key]
	held := c.byID(key.id, key.holder())
	img := c.owned(key.agent, ref{id: key.id})
	if img == nil && renewed { // a deleted copy is dropped if another owner has the same image
		img = held
	}
	if img == nil || img.Loan != nil {
		l.store.holds.release(key.holder())
		return "", notStored(fieldImage, key.id)
	}
	l.until[key] = time.Now().Add(time.Duration(req.GetKeepS()) * time.Second)
	return img.tree.String(), nil
}

// end ends the loans that match.
func (l *Lender) end(match func(lent, time.Time) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, until := range l.until {
		if match(key, until) {
			delete(l.until, key)
			l.store.Release(key.holder())
		}
	}
}

func (l *Lender) expire() {
	l.end(func(_ lent, until time.Time) bool { return time.Now().After(until) })
}
