// Package bearer lets a listener make each API call with its caller's token, over one client.
package bearer

import "context"

type key struct{}

// With makes the calls of the returned context use token instead of the client's.
func With(ctx context.Context, token string) context.Context {
	return context.WithValue(ctx, key{}, token)
}

// Of returns what With set, or "".
func Of(ctx context.Context) string {
	token, _ := ctx.Value(key{}).(string)
	return token
}
