package decodelimit

import (
	"context"
	"errors"
	"sync"

	"golang.org/x/sync/semaphore"
)

// ErrBusy means that a caller's budget is used up and its queue is full.
var ErrBusy = errors.New("the caller's budget is used up")

// Budget gives each caller the same capacity, so a caller only ever waits for itself.
type Budget struct {
	capacity   int64
	maxWaiting int

	mu       sync.Mutex
	accounts map[string]*account
}

type account struct {
	free           *semaphore.Weighted
	users, waiting int
}

// NewBudget returns a Budget in which up to maxWaiting reservations of a caller can wait.
func NewBudget(capacity int64, maxWaiting int) *Budget {
	return &Budget{capacity: capacity, maxWaiting: maxWaiting, accounts: map[string]*account{}}
}

// Reservation is a part of a Budget. It is not safe for concurrent use.
type Reservation struct {
	budget  *Budget
	caller  string
	account *account
	size    int64
}

// Reserve waits for size units of the caller's capacity. It returns ErrBusy or ctx's error.
func (b *Budget) Reserve(ctx context.Context, caller string, size int64) (*Reservation, error) {
	b.mu.Lock()
	a := b.accounts[caller]
	if a == nil {
		a = &account{free: semaphore.NewWeighted(b.capacity)}
		b.accounts[caller] = a
	}
	a.users++
	r := &Reservation{budget: b, caller: caller, account: a}
	var err error
	switch {
	case a.free.TryAcquire(size):
	case a.waiting >= b.maxWaiting:
		err = ErrBusy
	default:
		a.waiting++
		b.mu.Unlock()
		err = a.free.Acquire(ctx, size)
		b.mu.Lock()
		a.waiting--
	}
	b.mu.Unlock()
	if err != nil {
		r.Release()
		return nil, err
	}
	r.size = size
	return r, nil
}

// Shrink returns everything above size to the budget.
func (r *Reservation) Shrink(size int64) {
	if size < r.size {
		r.account.free.Release(r.size - size)
		r.size = size
	}
}

// Release ends the reservation. Call it once.
func (r *Reservation) Release() {
	r.Shrink(0)
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	if r.account.users--; r.account.users == 0 {
		delete(r.budget.accounts, r.caller)
	}
}
