package routing

import (
	"context"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

type grants interface {
	SignGrant(root, source, audience string) (string, error)
}

type seen interface {
	Saw(ctx context.Context, e *skerryv1.Execution)
}
