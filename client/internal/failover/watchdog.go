package failover

import (
	"context"
	"errors"
	"io"
	"regexp"
	"sync/atomic"
	"syscall"

	"skerry.internal/internal/pause"
)

// resumedByCaller matches the streams that continue from a cursor after a break.
var resumedByCaller = regexp.MustCompile(`/(Follow|Watch)\w*$`)

// watchdog ends a call in flight when its endpoint stops responding and another
// endpoint does respond.
type watchdog struct {
	transport *transport
	on        *endpoint
	resumable atomic.Bool
}

// run returns when ctx, the call's context, ends.
func (w *watchdog) run(ctx context.Context, abandon context.CancelCauseFunc) {
	for wait := probeInterval; pause.For(ctx, wait); {
		if wait = probeInterval - w.on.silence(); wait > 0 {
			continue
		}
		if wait = probeInterval; w.hung(ctx) {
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
	// A coordinator that is shutting down refuses connections but finishes its calls.
	if err := w.on.probe(probing); err == nil || errors.Is(err, errNotReady) || errors.Is(err, syscall.ECONNREFUSED) {
		return false
	}
	<-probing.Done()
	if ctx.Err() != nil || w.on.silence() < limit {
		return false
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
