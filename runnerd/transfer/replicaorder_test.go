package transfer

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// However many pulls of a workspace come at once and in which order, one is
// under way at a time, and what is kept last is the newest that any asked for.
func TestNewestReplicaWins(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var o replicaOrder
		var busy, kept atomic.Int64
		var work sync.WaitGroup
		newest := int64(0)
		for range 8 {
			epoch, seq := uint64(1+random.IntN(3)), uint64(1+random.IntN(5))
			at := int64(epoch*100 + seq)
			newest = max(newest, at)
			work.Go(func() {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				leave, err := o.enter(ctx, &skerryv1.PullReplicaRequest{Workspace: "ws", Epoch: epoch, Seq: seq})
				var p *problem.Error
				if err != nil {
					if !errors.As(err, &p) || p.Reason != problem.ReplicaBehind {
						t.Errorf("%v", err)
					}
					return
				}
				defer leave()
				if n := busy.Add(1); n != 1 {
					t.Errorf("%d at once", n)
				}
				kept.Store(at)
				busy.Add(-1)
			})
		}
		work.Wait()
		if kept.Load() != newest {
			t.Fatalf("kept %d of %d", kept.Load(), newest)
		}
		o.forget("ws")
		if len(o.lanes) != 0 {
			t.Error("not forgotten")
		}
	}
}

func TestReplicaTurnEndsWithItsCaller(t *testing.T) {
	var o replicaOrder
	leave, err := o.enter(t.Context(), &skerryv1.PullReplicaRequest{Workspace: "ws", Epoch: 1, Seq: 1})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := o.enter(ctx, &skerryv1.PullReplicaRequest{Workspace: "ws"}); !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
	o.forget("ws")
	if len(o.lanes) != 1 {
		t.Error("forgotten while a pull is in progress")
	}
	leave()
	o.forget("ws")
	if len(o.lanes) != 0 {
		t.Error("not forgotten")
	}
}
