package cli

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// fullCluster refuses every start, and holds the first for a while. It passes each watch to watched.
func fullCluster(t *testing.T, hold time.Duration, watched func(*skerryv1.AwaitTurnsRequest)) (endpoint string) {
	t.Helper()
	const start, await = skerryv1connect.InstanceServiceStartInstanceProcedure, skerryv1connect.StartQueueServiceAwaitTurnsProcedure
	var first sync.Once
	mux := http.NewServeMux()
	mux.Handle(start, connect.NewUnaryHandler(start, func(context.Context, *connect.Request[skerryv1.StartInstanceRequest]) (*connect.Response[skerryv1.StartInstanceResponse], error) {
		first.Do(func() { time.Sleep(hold) }) // as for wait_ms
		full := problem.Limit("", "2 instances", "stop some").Retry()
		full.Wait = &skerryv1.CapacityWait{Ticket: 7}
		return nil, problem.Connect(full)
	}))
	mux.Handle(await, connect.NewUnaryHandler(await, func(ctx context.Context, req *connect.Request[skerryv1.AwaitTurnsRequest]) (*connect.Response[skerryv1.AwaitTurnsResponse], error) {
		watched(req.Msg)
		<-ctx.Done()
		return nil, ctx.Err()
	}))
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

// A coordinator that has restarted orders the starts by this age.
func TestAQueuedStartCountsItsAgeFromItsFirstCall(t *testing.T) {
	const hold = 300 * time.Millisecond
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var waitedMS atomic.Uint64
	endpoint := fullCluster(t, hold, func(req *skerryv1.AwaitTurnsRequest) {
		waitedMS.Store(req.GetWaitedMs()[0])
		interrupt()
	})
	commandIn(ctx, t, endpoint, "instance", "start")
	if got := time.Duration(waitedMS.Load()) * time.Millisecond; got < hold {
		t.Errorf("its age is %s, but its first call took %s", got, hold)
	}
}

func TestAStartThatLeavesTheQueueSaysThatNothingStarted(t *testing.T) {
	const refusal = "over the limit of 2 instances; stop some (LIMIT_EXCEEDED)\n"
	for line, want := range map[string]string{
		"instance start":              "skerry: stopped waiting, and started no instance: " + refusal,
		"instance start --background": "skerry: " + refusal,
	} {
		ctx, interrupt := context.WithCancel(t.Context())
		endpoint := fullCluster(t, 0, func(*skerryv1.AwaitTurnsRequest) { interrupt() })
		code, _, stderr := commandIn(ctx, t, endpoint, strings.Fields(line)...)
		interrupt()
		if code != exitOwnError || !strings.HasSuffix(stderr, want) {
			t.Errorf("%s: exit code %d, %q; want %q", line, code, stderr, want)
		}
	}
}
