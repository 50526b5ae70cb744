package instanceio

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/apiretry"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/base/retry"
	"skerry.internal/proto/problem"
)

// repeatFor covers an election or the restart of a daemon, within the SDKs' request timeout.
const repeatFor = 45 * time.Second

// repeats leaves the errors that the caller's own client handles.
var repeats = apiretry.Policy{Report: []string{problem.QuotaExceeded, problem.LimitExceeded, problem.WorkspaceBusy}}

// IsOutage reports whether a call failed because a coordinator or its runner was unreachable.
func IsOutage(err error) bool {
	switch problem.Of(err).GetReason() {
	case problem.RunnerUnreachable, problem.OutcomeUnknown, problem.NotLeader, problem.ShuttingDown:
		return true
	case problem.NoRunner: // also for requirements that no runner meets
		return strings.Contains(err.Error(), "no runner is up") || strings.Contains(err.Error(), "no runner that stores images is connected")
	case "": // a connection that breaks can have any other code
		refusals := []connect.Code{connect.CodeResourceExhausted, connect.CodeUnauthenticated, connect.CodePermissionDenied, connect.CodeNotFound}
		return apiretry.Repeatable(err) && !slices.Contains(refusals, connect.CodeOf(err))
	}
	return false
}

// Patience makes the calls of a context wait through outages, and remembers the last one.
type Patience struct {
	// Limit returns how long a call waits from its first failure. It may change meanwhile.
	Limit func() time.Duration

	mu      sync.Mutex
	outage  error
	delayed bool
}

type patienceKey struct{}

// Apply returns a context whose calls use p.
func (p *Patience) Apply(ctx context.Context) context.Context {
	return context.WithValue(ctx, patienceKey{}, p)
}

// WithPatience applies a fixed limit.
func WithPatience(ctx context.Context, limit time.Duration) context.Context {
	return (&Patience{Limit: func() time.Duration { return limit }}).Apply(ctx)
}

// PatienceOf never returns nil.
func PatienceOf(ctx context.Context) *Patience {
	if p, ok := ctx.Value(patienceKey{}).(*Patience); ok {
		return p
	}
	return &Patience{Limit: func() time.Duration { return repeatFor }}
}

// Outage returns the last attempt's error, if that was an outage.
func (p *Patience) Outage() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.outage
}

// Delayed reports whether any attempt has met an outage.
func (p *Patience) Delayed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.delayed
}

// Note records the result of an attempt.
func (p *Patience) Note(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.outage = nil
	if IsOutage(err) {
		p.outage, p.delayed = err, true
	}
}

// failures counts the attempts of one call that have failed in a row.
type failures struct {
	count int
	// first is when they began, and lastOutage when a daemon was last unreachable.
	first, lastOutage time.Time
}

// retry takes an attempt's result. If another attempt should follow, it waits and returns true.
func (f *failures) retry(ctx context.Context, err error) bool {
	if ctx.Err() != nil {
		return false
	}
	patience := PatienceOf(ctx)
	patience.Note(err)
	if !repeats.Waits(err) {
		WaitOf(ctx).End()
		return false
	}
	WaitOf(ctx).Refused(err)
	f.count++
	f.first = cmp.Or(f.first, time.Now())
	if IsOutage(err) {
		f.lastOutage = time.Now()
	}
	if time.Since(f.first) > max(patience.Limit(), repeatFor) || time.Since(cmp.Or(f.lastOutage, f.first)) > repeatFor {
		return false
	}
	return pause.For(ctx, retry.Backoff{First: 100 * time.Millisecond, Max: 500 * time.Millisecond}.Delay(f.count))
}

// Retry repeats an idempotent call while a daemon is away. first is true for the first attempt.
func Retry[R any](ctx context.Context, call func(first bool) (R, error)) (R, error) {
	var failed failures
	for {
		if res, err := call(failed.count == 0); !failed.retry(ctx, err) {
			return res, err
		}
	}
}

// Call is Retry for a method of the API. The response is nil after an error.
func Call[Req, Res any](ctx context.Context, method func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error), req *Req) (*Res, error) {
	res, err := Retry(ctx, func(bool) (*connect.Response[Res], error) { return method(ctx, connect.NewRequest(req)) })
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}
