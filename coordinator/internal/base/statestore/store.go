// Package statestore defines how the parts of the coordinator use the replicated
// state, without depending on Raft.
package statestore

import (
	"context"
	"time"

	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// Store is the replicated state. consensus.Node implements it.
type Store interface {
	Read() state.Reader
	// Apply commits a command. After OUTCOME_UNKNOWN, the same *Command is safe to repeat.
	Apply(context.Context, *raftlogv1.Command) (*raftlogv1.Answer, error)
	// Changed and ChangedIn return a channel that the next change closes. Call them before Read.
	Changed() <-chan struct{}
	ChangedIn(state.Part) <-chan struct{}
	// Now is the wall clock that stamps commands. It may jump and differ between
	// coordinators, so measure durations with the monotonic clock.
	Now() time.Time
}

// PostNotice puts an entry into the inbox of e.Agent.
func PostNotice(ctx context.Context, store Store, e *raftlogv1.InboxEntry) error {
	_, err := store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_PostNotice{PostNotice: e}})
	return err
}
