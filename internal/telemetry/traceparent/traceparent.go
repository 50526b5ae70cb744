// Package traceparent passes a W3C trace context along without the OpenTelemetry libraries.
package traceparent

import (
	"context"
	"net/http"
	"regexp"
)

// Header is the name of the HTTP header.
const Header = "Traceparent"

type key struct{}

var pattern = regexp.MustCompile(`^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}$`)

// With sets the parent of the work that is done under the returned context. It ignores
// an empty or malformed value.
func With(ctx context.Context, value string) context.Context {
	if value == "" || !pattern.MatchString(value) {
		return ctx
	}
	return context.WithValue(ctx, key{}, value)
}

// Of returns what With set, or "".
func Of(ctx context.Context) string {
	value, _ := ctx.Value(key{}).(string)
	return value
}

// Write sets the header if ctx has a parent.
func Write(ctx context.Context, h http.Header) {
	if value := Of(ctx); value != "" {
		h.Set(Header, value)
	}
}
