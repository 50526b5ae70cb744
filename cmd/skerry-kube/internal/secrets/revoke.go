package secrets

import (
	"context"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/identity"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Prefixes of the descriptions of admin tokens.
const (
	// inPod is followed by the name of the pod whose context has the token.
	inPod = "in the pod "
	// fromSocket marks the tokens of coordinator admin-token, which admins also run.
	fromSocket = "issued on the host of coordinator "
)

// RefreshPod is called with the token of a pod's context, and revokes the pod's earlier tokens.
// If the token is from coordinator admin-token, it revokes that one, and returns its replacement.
func (k Keeper) RefreshPod(ctx context.Context, pod string) (replacement string, _ error) {
	own, tokens, err := k.tokenState(ctx)
	if err != nil {
		return "", err
	}
	if !strings.HasPrefix(own.Description, fromSocket) {
		return "", k.revoke(ctx, tokens, func(t *skerryv1.Token) bool { return podOf(t) == pod && t.Id != own.Id })
	}
	res, err := k.Tokens.CreateToken(ctx, connect.NewRequest(&skerryv1.CreateTokenRequest{Role: skerryv1.RoleAdmin, Subject: own.Subject, Description: inPod + pod}))
	if err != nil {
		return "", err
	}
	if _, err := k.Tokens.RevokeToken(ctx, connect.NewRequest(&skerryv1.RevokeTokenRequest{TokenId: own.Id})); err != nil {
		return "", err
	}
	return res.Msg.Secret, nil
}

// podOf returns the pod for whose context a token was issued, or "".
func podOf(t *skerryv1.Token) string {
	if pod, ok := strings.CutPrefix(t.Description, inPod); ok && t.Role == skerryv1.RoleAdmin {
		return pod
	}
	return ""
}

// isFormerMember reports whether pod is a coordinator of the release that has no accepted certificate.
func (k Keeper) isFormerMember(pod string, authority *skerryv1.Authority) bool {
	certifies := func(h *skerryv1.CertificateHolder) bool {
		accepted := h.Denied == nil || h.Issued.AsTime().After(h.Denied.AsTime())
		return h.Role == identity.RoleCoordinator && h.Name == pod && accepted
	}
	return strings.HasPrefix(pod, k.Release+"-coordinator-") && !slices.ContainsFunc(authority.Holders, certifies)
}

func (k Keeper) tokenState(ctx context.Context) (own *skerryv1.Token, all []*skerryv1.Token, _ error) {
	tokens, err := k.Tokens.ListTokens(ctx, connect.NewRequest(&skerryv1.ListTokensRequest{}))
	if err != nil {
		return nil, nil, err
	}
	res, err := k.Tokens.GetOwnToken(ctx, connect.NewRequest(&skerryv1.GetOwnTokenRequest{}))
	if err != nil {
		return nil, nil, err
	}
	return res.Msg.Token, tokens.Msg.Tokens, nil
}

func (k Keeper) revoke(ctx context.Context, tokens []*skerryv1.Token, forgotten func(*skerryv1.Token) bool) error {
	for _, t := range tokens {
		if t.Revoked != nil || !forgotten(t) {
			continue
		}
		if _, err := k.Tokens.RevokeToken(ctx, connect.NewRequest(&skerryv1.RevokeTokenRequest{TokenId: t.Id})); err != nil {
			return err
		}
		k.Log.InfoContext(ctx, "revoked a token that is no longer in its place", "id", t.Id, "description", t.Description)
	}
	return nil
}

// revokeJoins revokes the join tokens that a Keeper has issued for a name pattern.
func (k Keeper) revokeJoins(ctx context.Context, tokens []*skerryv1.JoinToken, names string) error {
	for _, t := range tokens {
		ours := t.NamePattern == names && t.MaxUses == joinUses
		if !ours || t.Revoked != nil || time.Now().After(t.Expires.AsTime()) {
			continue
		}
		if _, err := k.Joins.RevokeJoinToken(ctx, connect.NewRequest(&skerryv1.RevokeJoinTokenRequest{TokenId: t.Id})); err != nil {
			return err
		}
		k.Log.InfoContext(ctx, "revoked a join token that is no longer in its Secret", "id", t.Id)
	}
	return nil
}
