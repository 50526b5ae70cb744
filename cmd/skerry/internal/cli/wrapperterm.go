package cli

import (
	"context"
	"errors"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/base/rendezvous"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// termPatience is how long a wrapper waits for an unreachable coordinator after SIGTERM. It covers an election.
const termPatience = 15 * time.Second

// untilAbandoned returns a context that ends once the process has got SIGTERM and the cluster is unreachable.
func untilAbandoned(ctx context.Context, api *client.Client) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	terminated, stopSignals := signal.NotifyContext(ctx, syscall.SIGTERM)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		<-terminated.Done()
		awaitOutage(ctx, func(ctx context.Context) error {
			_, err := api.Tokens.GetOwnToken(ctx, connect.NewRequest(&skerryv1.GetOwnTokenRequest{}))
			return err
		})
		cancel()
	})
	return ctx, func() {
		cancel()
		stopSignals()
		watcher.Wait()
	}
}

// cleanUpFailure describes an error of the steps after a wrapper's command.
func cleanUpFailure(err error) string {
	if errors.Is(err, context.Canceled) {
		return "a signal ended the wait for the cluster"
	}
	return display.OneLine(display.Message(err))
}

// awaitOutage returns when call has had no response for termPatience, when it needs a new login, or when ctx ends.
func awaitOutage(ctx context.Context, call func(context.Context) error) {
	for reached := time.Now(); ctx.Err() == nil; pause.For(ctx, time.Second) {
		limited, cancel := context.WithDeadline(ctx, reached.Add(termPatience))
		err := call(limited)
		cancel()
		if time.Since(reached) >= termPatience || rendezvous.IsRefusal(err) {
			return
		}
		if !instanceio.IsOutage(err) {
			reached = time.Now()
		}
	}
}
