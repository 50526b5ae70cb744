package routing

import "context"

type onlyKnownKey struct{}

// OnlyKnown makes the runner of a call look up its idempotency key and start nothing.
// An unknown key fails with RUNNER_DRAINING.
func OnlyKnown(ctx context.Context, why string) context.Context {
	return context.WithValue(ctx, onlyKnownKey{}, why)
}

// WhyOnlyKnown returns the argument of OnlyKnown, or "".
func WhyOnlyKnown(ctx context.Context) string {
	why, _ := ctx.Value(onlyKnownKey{}).(string)
	return why
}

// Unwrap returns the generated message of a request that an interceptor sees.
func Unwrap(req any) any {
	if m, ok := req.(*message); ok {
		return m.Message
	}
	return req
}
