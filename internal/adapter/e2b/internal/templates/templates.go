// Package templates serves E2B's templates and snapshots as an agent's images.
package templates

import (
	"context"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
)

// Resolve returns the caller's template of that name, or nil.
func Resolve(context.Context, *client.Client, string) (*protocol.Template, error) { return nil, nil }
