package mcp

import (
	"context"
	"encoding/json"
	"strings"
)

// redactor takes known secrets out of text.
type redactor struct{ replacer *strings.Replacer }

const redacted = "[redacted]"

func newRedactor(secrets []string) *redactor {
	var pairs []string
	for _, s := range secrets {
		if s == "" {
			continue
		}
		pairs = append(pairs, s, redacted)
		// Inside JSON it looks different when it has characters to escape.
		if quoted, err := json.Marshal(s); err == nil && string(quoted[1:len(quoted)-1]) != s {
			pairs = append(pairs, string(quoted[1:len(quoted)-1]), redacted)
		}
	}
	return &redactor{strings.NewReplacer(pairs...)}
}

type secretKey struct{}

// WithSecret says that secret, the caller's own, must not appear in an answer.
func WithSecret(ctx context.Context, secret string) context.Context {
	return context.WithValue(ctx, secretKey{}, secret)
}

// of is r, and beside it what is secret in a call.
func (r *redactor) of(ctx context.Context) *redactor {
	if secret, _ := ctx.Value(secretKey{}).(string); secret != "" {
		return newRedactor([]string{secret})
	}
	return r
}

func (r *redactor) text(s string) string { return r.replacer.Replace(s) }
