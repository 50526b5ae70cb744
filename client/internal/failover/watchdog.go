package failover

import (
	"context"
	"errors"
	"io"
	"regexp"
	"sync/atomic"
	"syscall"
	"time"

	"skerry.internal/internal/base/pause"
)

// resumedByCaller matches the streams that continue from a cursor after a break.
var resumedByCaller = regexp.MustCompile(`/(Follow|Watch)\w*$`)

// watchdog ends a call in flight when its endpoint stops responding: soon if another
// endpoint does respond, and otherwise after finalSilence.
type watchdog struct {
	transport *transport
	on        *endpoint
	resumable atomic.Bool
	// failing is when the first of the consecutive failed probes was sent.
	failing time.Time
}

// run returns when ctx, the call's context, ends.
func (w *watchdog) run(ctx context.Context, abandon context.CancelCauseFunc) {
	interval := probeInterval
	if len(w.transport.endpoints) == 1 {
		interval = longSilence // the call has nowhere else to go
	}
	for wait := interval; pause.For(ctx, wait); {
		if wait = interval - w.on.silence(); wait > 0 {
			w.failing = time.Time{}
			continue
		}
		if wait = interval; w.hung(ctx) {
			w.transport.leave(w.on)
			abandon(errSilent)
		}
	}
}

func (w *watchdog) hung(ctx context.Context) bool {
	limit := longSilence
	if w.resumable.Load() {
		limit = shortSilence
	}
	probing, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if w.failing.IsZero() {
		w.failing = time.Now()
	}
	// A coordinator that is shutting down refuses connections but finishes its calls.
	if err := w.on.probe(probing); err == nil || errors.Is(err, errNotReady) || errors.Is(err, syscall.ECONNREFUSED) {
		w.failing = time.Time{}
		return false
	}
	<-probing.Done()
	if ctx.Err() != nil || w.on.silence() < limit {
		return false
	}
	if min(time.Since(w.failing), w.on.silence()) >= finalSilence {
		return true
	}
	// A last probe of the endpoint itself follows the others, in case the network was at fault.
	other, err := firstReady(ctx, w.transport.from(w.on.index+1))
	return err == nil && other != w.on && w.on.silence() >= limit
}

// watchedBody counts moving data as a response, since probes may starve behind it.
type watchedBody struct {
	io.ReadCloser
	from *endpoint
}

func (b *watchedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		b.from.responded()
	}
	return n, err
}

// responseBody stops the call's watchdog when it is closed.
type responseBody struct {
	watchedBody
	explain func(error) error
	cancel  context.CancelCauseFunc
}

func (b *responseBody) Read(p []byte) (int, error) {
	n, err := b.watchedBody.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = b.explain(err)
	}
	return n, err
}

func (b *responseBody) Close() error {
	defer b.cancel(nil)
	return b.watchedBody.Close()
}
