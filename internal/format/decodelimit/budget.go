package decodelimit

import (
	"context"
	"errors"
	"sync"

	"golang.org/x/sync/semaphore"
)

// ErrBusy means that a caller's budget is used up and its queue is full.
var ErrBusy = errors.New("the caller's budget is used up")

// reserveShare divides the capacity of a shared Budget into the part that no single caller can use up.
const reserveShare = 8

// Budget limits what callers make a daemon hold, in any unit. A caller only ever waits for itself.
// It is safe for concurrent use.
type Budget struct {
	capacity   int64
	maxWaiting int
	// shared is set if capacity is that of all callers together.
	shared bool

	mu       sync.Mutex
	held     int64
	accounts map[string]*account
}

type account struct {
	free           *semaphore.Weighted
	held           int64
	users, waiting int
}

// NewBudget returns a Budget that gives each caller the same capacity. Up to maxWaiting reservations of a caller can wait.
func NewBudget(capacity int64, maxWaiting int) *Budget {
	return &Budget{capacity: capacity, maxWaiting: maxWaiting, accounts: map[string]*account{}}
}

// NewSharedBudget returns a Budget with one capacity for all callers. No reservation waits. The last eighth
// goes only to a caller that holds no more than stays free, so each caller leaves a part to the next.
func NewSharedBudget(capacity int64) *Budget {
	return &Budget{capacity: capacity, shared: true, accounts: map[string]*account{}}
}

// Held returns the sum of all reservations.
func (b *Budget) Held() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.held
}

// Reservation is a part of a Budget.
type Reservation struct {
	budget *Budget
	caller string
	// Budget.mu guards these. account is nil after Release.
	account *account
	size    int64
}

// Reserve waits for size units of the caller's capacity. It returns ErrBusy or ctx's error.
func (b *Budget) Reserve(ctx context.Context, caller string, size int64) (*Reservation, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := b.accounts[caller]
	if a == nil {
		a = &account{free: semaphore.NewWeighted(b.capacity)}
		b.accounts[caller] = a
	}
	a.users++
	r := &Reservation{budget: b, caller: caller, account: a}
	var err error
	switch {
	case b.tryAcquire(a, size):
	case a.waiting >= b.maxWaiting:
		err = ErrBusy
	default:
		a.waiting++
		b.mu.Unlock()
		err = a.free.Acquire(ctx, size)
		b.mu.Lock()
		a.waiting--
	}
	if err != nil {
		r.leave()
		return nil, err
	}
	r.add(size)
	return r, nil
}

// tryAcquire needs mu.
func (b *Budget) tryAcquire(a *account, size int64) bool {
	staysFree := b.capacity - b.held - size
	takesReserve := b.shared && staysFree < b.capacity/reserveShare
	if takesReserve && a.held > staysFree {
		return false
	}
	return a.free.TryAcquire(size)
}

// add needs Budget.mu.
func (r *Reservation) add(size int64) {
	r.size += size
	r.account.held += size
	r.budget.held += size
}

// leave needs Budget.mu.
func (r *Reservation) leave() {
	r.account.users--
	if r.account.users == 0 {
		delete(r.budget.accounts, r.caller)
	}
	r.account = nil
}

// Grow reports whether the reservation now has at least size units. It does not wait, because
// two reservations could wait for each other.
func (r *Reservation) Grow(size int64) bool {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	if r.account != nil && size > r.size && r.budget.tryAcquire(r.account, size-r.size) {
		r.add(size - r.size)
	}
	return r.size >= size
}

// Shrink returns everything above size to the budget.
func (r *Reservation) Shrink(size int64) {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	r.shrink(size)
}

func (r *Reservation) shrink(size int64) {
	if size < r.size {
		r.account.free.Release(r.size - size)
		r.add(size - r.size)
	}
}

// Release ends the reservation. It does nothing for nil, or a second time.
func (r *Reservation) Release() {
	if r == nil {
		return
	}
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	if r.account != nil {
		r.shrink(0)
		r.leave()
	}
}
