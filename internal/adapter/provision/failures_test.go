package provision

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestFailedStartsPauseAPoolButNotForGood(t *testing.T) {
	forSeeds(t, func(t *testing.T, w *world) {
		w.broken, w.failure = true, reasonStartFailed
		w.run(int(5*time.Hour/tick), 10)
		if retries := w.submitted - w.size(10); retries != 4 {
			t.Errorf("%d retries in five hours", retries)
		}
		w.broken = false
		w.run(int(time.Hour/tick), 10)
		if len(w.up()) != w.size(10) {
			t.Errorf("%d pilots are up after the repair", len(w.up()))
		}
	})
}

// listingPools returns one pool, and keeps the reported problem.
type listingPools struct {
	skerryv1connect.PoolServiceClient
	pool *skerryv1.Pool
}

func (l listingPools) UpdatePool(_ context.Context, req *connect.Request[skerryv1.UpdatePoolRequest]) (*connect.Response[skerryv1.UpdatePoolResponse], error) {
	l.pool.Problem, l.pool.ProvisionerSeen = req.Msg.Problem, timestamppb.Now()
	return connect.NewResponse(&skerryv1.UpdatePoolResponse{Pool: proto.CloneOf(l.pool)}), nil
}

func TestTheFirstReportAfterAFailedStartHasItsCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := &skerryv1.Pool{Spec: &skerryv1.PoolSpec{Name: "a"}}
		m := New(Config{}, listingPools{pool: pool}, nil, slog.New(slog.DiscardHandler)).newManager(Pool{Name: "a", Spec: pool.GetSpec})
		report := func() string {
			if err := m.report(t.Context(), nil, nil); err != nil {
				t.Fatal(err)
			}
			return pool.Problem.GetMessage()
		}
		report()
		for i, want := range []string{"cause 0", "cause 1", "cause 2. After 3 attempts, the next is at 03:15 UTC"} {
			p := &skerryv1.Pilot{Group: fmt.Sprint("job", i), Created: timestamppb.Now(), End: &skerryv1.PoolProblem{Reason: reasonStartFailed, Message: fmt.Sprint("cause ", i)}}
			time.Sleep(time.Hour) // virtual time
			p.Ended = timestamppb.Now()
			pool.Ended = slices.Repeat([]*skerryv1.Pilot{p}, 20) // one job fills the list
			if got := report(); !strings.HasPrefix(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}
