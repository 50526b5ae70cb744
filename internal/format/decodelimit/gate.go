package decodelimit

import (
	"context"
	"math"

	"golang.org/x/sync/semaphore"
)

type callerKey struct{}

// WithCaller names the caller whose turn or budget the work under ctx uses.
func WithCaller(ctx context.Context, caller string) context.Context {
	return context.WithValue(ctx, callerKey{}, caller)
}

// Caller returns the name that WithCaller set, or "".
func Caller(ctx context.Context) string {
	caller, _ := ctx.Value(callerKey{}).(string)
	return caller
}

// Gate admits a few decoders at a time, and leaves a caller half of the places, or one. Callers take turns,
// so a call waits for only that many calls of each other caller. Nothing inside may wait for a client.
type Gate struct {
	callers *Budget
	inside  *semaphore.Weighted
}

// NewGate returns an open Gate for one decoder.
func NewGate() *Gate { return NewWideGate(1) }

// NewWideGate returns an open Gate for width decoders.
func NewWideGate(width int64) *Gate {
	return &Gate{NewBudget(max(width/2, 1), math.MaxInt), semaphore.NewWeighted(width)}
}

// Enter waits for the turn of ctx's caller. On success, leave must be called once.
func (g *Gate) Enter(ctx context.Context) (leave func(), err error) {
	turn, err := g.callers.Reserve(ctx, Caller(ctx), 1)
	if err != nil {
		return nil, err
	}
	if err := g.inside.Acquire(ctx, 1); err != nil {
		turn.Release()
		return nil, err
	}
	return func() { g.inside.Release(1); turn.Release() }, nil
}
