// Package outlast keeps the pods of the coordinators and the storage runner alive while pilots hand their data over.
//
// # Design
//
// A node's drain ends all its pods together. The preStop hook of those two therefore calls a coordinator's pod, which
// responds when no pilot is handing over. The storage runner so needs no credential, and learns nothing but that time.
//
// The rule has three parts:
//
//   - A pilot is handing over if it is leaving, and its allocation ends within the longest handover. One that
//     finishes long work before it leaves can wait for the next coordinator.
//   - While any pilot is connected, the wait lasts at least settle, because that pilot may be about to leave.
//   - Without a response from the leader, the wait ends after settle. No handover is possible then.
package outlast

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/format/batch"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// Port is where a coordinator's pod serves the hooks.
	Port = "7424"
	// settle covers the time between two evictions of one drain, and the time that a pilot waits for its reason.
	settle = batch.ReasonWait + 5*time.Second
	poll   = 500 * time.Millisecond
)

// Waiter waits for handovers.
type Waiter struct {
	Pools func(context.Context) ([]*skerryv1.Pool, error)
	// Handover is the longest of all pools.
	Handover time.Duration
	Log      *slog.Logger
}

// Wait returns when no pilot is handing over, or ctx ends.
func (w Waiter) Wait(ctx context.Context) {
	began := time.Now()
	responded := began
	var logged []string
	for {
		connected, leaving, err := w.look(ctx)
		if err == nil {
			responded = time.Now()
		}
		settled := !connected || time.Since(began) >= settle
		switch {
		case err != nil && time.Since(responded) >= settle:
			w.Log.WarnContext(ctx, "cannot tell whether pilots are handing over", "error", err)
			return
		case err == nil && settled && len(leaving) == 0:
			return
		case len(leaving) > 0 && !slices.Equal(leaving, logged):
			w.Log.InfoContext(ctx, "a pod's end waits for the handover of pilots", "pilots", leaving)
			logged = leaving
		}
		if !pause.For(ctx, poll) {
			return
		}
	}
}

// look reports whether any pilot may have data, and names those that are handing over.
func (w Waiter) look(ctx context.Context) (connected bool, leaving []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, settle)
	defer cancel()
	pools, err := w.Pools(ctx)
	for _, pool := range pools {
		for _, p := range pool.Pilots {
			connected = connected || p.State != skerryv1.PilotPending
			left := time.Until(p.Expires.AsTime())
			endsSoon := left > 0 && left <= batch.ReasonWait+w.Handover
			if p.State == skerryv1.PilotLeaving && endsSoon {
				leaving = append(leaving, p.Name)
			}
		}
	}
	return connected, leaving, err
}

// Call is the hook. It returns when the pod at address responds or has ended.
func Call(ctx context.Context, address string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address, nil)
	if err != nil {
		return err
	}
	dialer := net.Dialer{Timeout: settle} // the name can have the address of a pod on a dead node
	direct := http.Transport{DialContext: dialer.DialContext}
	res, err := direct.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("wait for pilots: %w", err)
	}
	return res.Body.Close()
}
