package gateway

import (
	"context"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

type issuer interface {
	CreateToken(ctx context.Context, req *skerryv1.CreateTokenRequest) (secret string, token *skerryv1.Token, err error)
}
