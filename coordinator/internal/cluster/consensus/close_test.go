package consensus

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"skerry.internal/coordinator/state"
)

// queued is how many requests a test makes. A Raft that is shutting down takes
// each with a chance of one half, so it would not take all of these.
const queued = 40

// heldLog keeps Raft's main loop in its first write of entries until release is closed.
type heldLog struct {
	raft.LogStore
	release <-chan struct{}
}

func (l heldLog) StoreLogs(entries []*raft.Log) error {
	<-l.release
	return l.LogStore.StoreLogs(entries)
}

// countedFuture counts the waits for it that have ended.
type countedFuture struct {
	raft.Future
	ended *atomic.Int32
}

func (f countedFuture) Error() error {
	defer f.ended.Add(1)
	return f.Future.Error()
}

// openHeld returns a lone node that has just been elected and takes no request until release is called.
func openHeld(t *testing.T) (n *Node, release func()) {
	t.Helper()
	released := make(chan struct{})
	n, err := Open(Config{Name: "c1", DataDir: t.TempDir(), Clock: time.Now,
		HeartbeatTimeout: time.Second, ElectionTimeout: time.Second, SnapshotInterval: time.Hour, StallTimeout: time.Hour,
		WrapLog: func(log raft.LogStore) raft.LogStore { return heldLog{log, released} },
	}, state.New(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	<-n.changes
	synctest.Wait()
	return n, func() { close(released) }
}

func TestCloseLetsRaftAnswerAbandonedRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, release := openHeld(t)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		var ended atomic.Int32
		for range queued {
			if err := n.Wait(ctx, countedFuture{n.Raft.VerifyLeader(), &ended}); !errors.Is(err, context.Canceled) {
				t.Errorf("a wait whose caller has left: %v", err)
			}
		}
		closed := make(chan error)
		go func() { closed <- n.Close() }()
		synctest.Wait()
		release()
		if err := <-closed; err != nil {
			t.Error(err)
		}
		if got := ended.Load(); got != queued {
			t.Errorf("%d of %d requests were answered", got, queued)
		}
	})
}

func TestAClosedNodeFailsEveryWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, release := openHeld(t)
		release()
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		for range queued {
			if err := n.Wait(ctx, n.Raft.VerifyLeader()); !errors.Is(err, raft.ErrRaftShutdown) {
				t.Fatalf("got %v, want %v", err, raft.ErrRaftShutdown)
			}
		}
	})
}
