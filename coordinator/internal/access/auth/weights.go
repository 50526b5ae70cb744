package auth

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/action"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// FamilyBytes is what the state keeps of one agent and its family. Each record
	// has a limit of its own; but an agent can make a thousand others.
	FamilyBytes = 64 << 20
	// A family is weighed anew when its sum is this old, or at its limit and older
	// than weighAgain: it only knows what was added.
	weighEvery = time.Minute
	weighAgain = 5 * time.Second
	// Families that are known at once.
	maxWeights = 100_000
)

// Quota knows about how much of the state each family of agents takes.
type Quota struct {
	Store statestore.Store
	// Since measures the age of a sum. It is time.Since except in tests.
	Since func(time.Time) time.Duration

	mu sync.Mutex
	of map[string]*weight
	// Most is familyBytes but in tests.
	Most int
}

type weight struct {
	bytes int
	at    time.Time
	// reserved is the most that the calls in flight may add. settled is closed and replaced when one of them ends.
	reserved int
	settled  chan struct{}
}

// weigh returns a family's sum, to which size is about to be added. It needs mu.
func (w *Quota) weigh(root string, size int) *weight {
	if w.of == nil || len(w.of) >= maxWeights {
		w.of = make(map[string]*weight)
	}
	known := w.of[root]
	if known == nil {
		known = &weight{settled: make(chan struct{})}
		w.of[root] = known
	}
	if age := w.Since(known.at); age > weighEvery || (known.bytes+size > w.Most && age > weighAgain) {
		known.bytes, known.at = w.Store.Read().FamilyBytes(root), time.Now()
	}
	return known
}

// MakeRoom refuses a record that an agent wants kept when there is too much of
// its family already. It is asked before the record is committed, so that calls
// under way at a change of the leader may go beyond.
func (w *Quota) MakeRoom(id Identity, record proto.Message) error {
	return w.MakeRoomFor(id, proto.Size(record)+state.RecordBytes)
}

// MakeRoomFor is MakeRoom for a record that counts size bytes. It does not wait for the calls that use Reserve.
func (w *Quota) MakeRoomFor(id Identity, size int) error {
	if id.Role != skerryv1.RoleAgent {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	known := w.weigh(w.Store.Read().Root(id.Subject), size)
	if known.bytes+size > w.Most {
		return errFamilyFull()
	}
	known.bytes += size
	return nil
}

// Reserve is MakeRoom for a call that learns the size of its records only when it can no longer refuse them. They take
// at most so many bytes, and the caller passes settle what they took. It refuses only a family that is full. Calls that
// might not all fit wait for each other, so a family exceeds its limit by at most one call.
func (w *Quota) Reserve(ctx context.Context, id Identity, most int) (settle func(used int), _ error) {
	if id.Role != skerryv1.RoleAgent {
		return func(int) {}, nil
	}
	for {
		known, retry, err := w.tryReserve(w.Store.Read().Root(id.Subject), most)
		if err != nil {
			return nil, err
		}
		if retry == nil {
			return func(used int) { w.settle(known, most, used) }, nil
		}
		select {
		case <-retry:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// tryReserve has reserved nothing if it returns a channel or an error.
func (w *Quota) tryReserve(root string, most int) (_ *weight, retry <-chan struct{}, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	known := w.weigh(root, most)
	switch {
	case known.bytes >= w.Most:
		return nil, nil, errFamilyFull()
	case known.bytes+known.reserved >= w.Most:
		return nil, known.settled, nil
	}
	known.reserved += most
	return known, nil, nil
}

func (w *Quota) settle(known *weight, reserved, used int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	known.reserved -= reserved
	known.bytes += used
	close(known.settled)
	known.settled = make(chan struct{})
}

func errFamilyFull() error {
	return problem.Limit("", "64 MiB of image names, timers, inbox entries, transfers, artifact records and tokens per top-level agent and its descendants", "").
		Suggest("delete image names (%s), cancel timers (%s) or read the inboxes (%s), then retry in a few seconds", action.DeleteImage, action.CancelTimer, action.ReadInbox)
}
