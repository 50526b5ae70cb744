package auth

import (
	"context"
	"errors"
	"net/http"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

const (
	// A revocation ends calls under way within this time.
	sweepDelay = 200 * time.Millisecond
	// What a call that was ended gets to answer so, should its caller not read.
	lastWords = 2 * time.Second
)

// callSet knows the calls and links under way by the token that they came with,
// so that none outlives its token.
type callSet struct{ task.Registry[call] }

type call struct{ end context.CancelCauseFunc }

// enter registers a call. Its context ends, with a *problem.Error as the cause,
// when the token expires or end is called for it.
func (s *callSet) enter(ctx context.Context, id Identity, clock func() time.Time) (_ context.Context, leave func()) {
	ctx, end := context.WithCancelCause(ctx)
	stop := func() {}
	if !id.Expires.IsZero() {
		// No deadline: runners would be told it and answer that theirs has passed.
		stop = task.AtTime(clock, id.Expires, func() { end(tokenExpired()) })
	}
	if id.TokenID == "" {
		return ctx, func() { stop(); end(nil) }
	}
	remove := s.Add(id.TokenID, &call{end})
	return ctx, func() { stop(); end(nil); remove() }
}

// sweep ends the calls of every token that check refuses.
func (s *callSet) sweep(check func(tokenID string) *problem.Error) {
	for _, id := range s.Keys() {
		if refusal := check(id); refusal != nil {
			for _, c := range s.Of(id) {
				c.end(refusal)
			}
		}
	}
}

// underShare runs next as an open call. Members, who renew their certificates by
// it, have nothing to do with how many callers there are that nobody knows.
func (a *Authorizer) underShare(next http.Handler, w http.ResponseWriter, r *http.Request) *problem.Error {
	key, who := Anonymous, "callers without a certificate"
	if peer, ok := PeerOf(r); ok {
		key, who = peer.Role+" "+peer.Name, "one "+peer.Role
	}
	give, refusal := a.enterShare(key, who)
	if refusal != nil {
		return refusal
	}
	defer give()
	next.ServeHTTP(w, r)
	return nil
}

// underToken runs next as a call of id that ends with the token: reads from a
// caller that sends nothing more and writes to one that takes nothing end, too.
func (a *Authorizer) underToken(next http.Handler, w http.ResponseWriter, r *http.Request, id Identity) *problem.Error {
	give, refusal := a.enterShare(id.share(a.Store.Read()))
	if refusal != nil {
		return refusal
	}
	defer give()
	ctx, leave := a.Calls.enter(WithIdentity(r.Context(), id), id, a.Store.Now)
	defer leave()
	// It may have been revoked after it was looked up and before the call was known.
	if refusal := a.refuseToken(id.TokenID); refusal != nil {
		return refusal
	}
	unblocked := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(unblocked)
		if asCause(ctx) == nil {
			return
		}
		control := http.NewResponseController(w)
		_ = control.SetReadDeadline(time.Now())
		_ = control.SetWriteDeadline(time.Now().Add(lastWords))
	})
	next.ServeHTTP(w, r.WithContext(ctx))
	if !stop() {
		<-unblocked // it uses w, which is void after this call
	}
	return nil
}

// asCause is the typed reason for which a call's context ended, or nil.
func asCause(ctx context.Context) *problem.Error {
	if ctx.Err() == nil {
		return nil
	}
	var cause *problem.Error
	errors.As(context.Cause(ctx), &cause)
	return cause
}

// refuseToken says why a token is no good any more; "" is no token.
func (a *Authorizer) refuseToken(id string) *problem.Error {
	if id == "" {
		return nil
	}
	token := a.Store.Read().Token(id)
	switch {
	case token == nil:
		return Unauthenticated("the token is unknown")
	case token.GetRevoked() != nil:
		return Unauthenticated("the token was revoked")
	}
	return nil
}

func tokenExpired() *problem.Error { return Unauthenticated("the token has expired") }

// EndCalls is a leader task: it ends the calls and links of tokens that were
// revoked, by whatever command.
func (a *Authorizer) EndCalls(ctx context.Context) {
	for {
		changed := a.Store.ChangedIn(state.Tokens)
		a.Calls.sweep(a.refuseToken)
		if !task.AwaitChange(ctx, changed, sweepDelay) {
			return
		}
	}
}

const (
	// KeepTokens is how long a token that was revoked or has expired is still listed.
	KeepTokens = 30 * 24 * time.Hour
	pruneEvery = time.Hour
	pruneBatch = 1000
)

// PruneTokens is a leader task: it forgets tokens that were useless for long, so
// that the state does not grow for ever.
func (i *Issuer) PruneTokens(ctx context.Context) {
	for {
		before := timestamppb.New(i.Store.Now().Add(-KeepTokens))
		if len(i.Store.Read().UselessTokens(before, 1)) > 0 {
			n, err := i.commitPrune(ctx, before)
			if err != nil && ctx.Err() == nil {
				i.Logger.WarnContext(ctx, "prune tokens", "error", err)
			}
			if n > 0 {
				continue
			}
		}
		if !pause.For(ctx, pruneEvery) {
			return
		}
	}
}

// WithCause replaces what a handler says about a context that ended by why it did.
func WithCause(ctx context.Context, err error) error {
	if cause := asCause(ctx); err != nil && cause != nil && connect.CodeOf(err) != connect.CodeInternal {
		return cause
	}
	return err
}

func (i *Issuer) commitPrune(ctx context.Context, before *timestamppb.Timestamp) (uint32, error) {
	answer, err := i.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_PruneTokens{PruneTokens: &raftlogv1.PruneTokens{Before: before, Limit: pruneBatch}}})
	return answer.GetCounted().GetChanged(), err
}
