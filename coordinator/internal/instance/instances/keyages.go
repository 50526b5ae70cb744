package instances

import (
	"context"
	"net/http"
	"time"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/keyage"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// keyAges turns the age that a client gives for its key into a time on this process's monotonic clock.
//
// A call can be delayed for any time after its client has measured the age, so the age cannot be counted back
// from the call's arrival. It is counted back from the previous call's response, which the client had received
// before it measured. The first repetition that reaches a leader thus gains nothing. The zero value is ready.
type keyAges struct{ lastFailed cache[time.Time] }

type firstSentKey struct{}

// begin returns a context that has a time before the key was first sent, if one is known. end takes the call's result.
func (k *keyAges) begin(ctx context.Context, h http.Header, name string) (_ context.Context, end func(error)) {
	age, ok := keyage.Read(h)
	if !ok || name == "" || len(name) > maxKey {
		return ctx, func(error) {}
	}
	key := agentKey{auth.Caller(ctx).Subject, name}
	if failed, ok := k.lastFailed.get(key); ok {
		ctx = context.WithValue(ctx, firstSentKey{}, failed.Add(-age))
	}
	return ctx, func(err error) {
		switch {
		case err == nil:
			k.lastFailed.remove(key)
		case ctx.Err() == nil: // a client that has left may already have sent its next call
			k.lastFailed.put(key, time.Now(), doubtLife)
		}
	}
}

// downSinceFirstSent reports whether a runner has been recorded as down since before the call's key was first sent.
func (s *Starter) downSinceFirstSent(ctx context.Context, view state.Reader, runner string) bool {
	firstSent, ok := ctx.Value(firstSentKey{}).(time.Time)
	return ok && view.DescribesDownRunners() && s.DownTimes.DownSince(view, runner, firstSent)
}

// awaitRecordedUp must precede each start that is sent to a runner. A link takes calls a moment before the state has
// its runner as up. If both failed in that moment, the next leader would conclude that the runner had never returned.
func (s *Starter) awaitRecordedUp(ctx context.Context, l *links.Link) error {
	for {
		changed := s.Store.ChangedIn(state.Fleet)
		if s.Store.Read().Runner(l.Name).GetState() != skerryv1.RunnerDown {
			return nil
		}
		select {
		case <-changed:
		case <-l.Conn.Done():
			return rpcerr.Unreachable(l.Name)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
