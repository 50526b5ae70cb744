package auth

import (
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/state"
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
}

// add counts record for a family, or reports false when that has no room for it.
func (w *Quota) add(view state.Reader, root string, size int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.of == nil || len(w.of) >= maxWeights {
		w.of = make(map[string]*weight)
	}
	known := w.of[root]
	if known == nil {
		known = &weight{}
		w.of[root] = known
	}
	if age := w.Since(known.at); age > weighEvery || (known.bytes+size > w.Most && age > weighAgain) {
		known.bytes, known.at = view.FamilyBytes(root), time.Now()
	}
	if known.bytes+size > w.Most {
		return false
	}
	known.bytes += size
	return true
}

// MakeRoom refuses a record that an agent wants kept when there is too much of
// its family already. It is asked before the record is committed, so that calls
// under way at a change of the leader may go beyond.
func (w *Quota) MakeRoom(id Identity, record proto.Message) error {
	if id.Role != skerryv1.RoleAgent {
		return nil
	}
	view := w.Store.Read()
	if w.add(view, view.Root(id.Subject), proto.Size(record)+state.RecordBytes) {
		return nil
	}
	return problem.Limit("", "64 MiB of timers, inbox entries, transfers, artifact records and tokens per top-level agent and its descendants",
		"cancel timers (skerry timer cancel) or read the inboxes (skerry inbox), then retry in a few seconds")
}
