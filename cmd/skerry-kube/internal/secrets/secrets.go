// Package secrets keeps valid tokens in a release's Secrets.
//
// The chart creates the Secrets without data, so no token is part of the values or of Helm's history.
// The leading coordinator's pod fills them. A pod that mounts one does not start before that.
//
// A Secret or a volume can be lost while its token stays valid. Such tokens are recognized by their
// descriptions, or a join token by its name pattern and number of uses, and are revoked.
package secrets

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"connectrpc.com/connect"
	corev1 "k8s.io/api/core/v1"

	"skerry.internal/internal/api/tokenrole"
	"skerry.internal/proto/identity"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// The keys of each Secret.
const (
	TokenKey   = "token"
	CAKey      = "ca.crt"
	ClusterKey = "cluster-id"
	idKey      = "token-id"
)

const (
	// joinLife is the longest that a coordinator allows. A token is replaced after half of it.
	joinLife = 7 * 24 * time.Hour
	joinUses = 10000
)

// Store has the Secrets of the release's namespace.
type Store interface {
	Secret(ctx context.Context, name string) (*corev1.Secret, error)
	// UpdateSecret fails if the Secret has changed since it was read.
	UpdateSecret(ctx context.Context, secret *corev1.Secret) error
}

// JoinName returns the name of the Secret with the join token for a role.
func JoinName(release, role string) string { return release + "-" + role + "-join" }

// Keeper fills the Secrets of one release. Its clients have an admin's token.
type Keeper struct {
	Release, ClusterID string
	Store              Store
	Joins              skerryv1connect.JoinServiceClient
	Tokens             skerryv1connect.TokenServiceClient
	Log                *slog.Logger
}

// kind is the token of one Secret.
type kind struct {
	secret string
	valid  func(id string) bool
	issue  func(ctx context.Context) (id, token string, err error)
	// revokeOthers revokes the earlier tokens of the Secret. id is the one that it has, or "".
	revokeOthers func(ctx context.Context, id string) error
}

// ErrOtherCluster is wrapped by the error of a Keeper whose release belongs to another cluster.
var ErrOtherCluster = errors.New("this pod belongs to another cluster than its release")

// RecordedCluster returns the id of the release's cluster, or "" if the Secrets do not have one.
func (k Keeper) RecordedCluster(ctx context.Context) (string, error) {
	secret, err := k.Store.Secret(ctx, JoinName(k.Release, identity.RoleCoordinator))
	if err != nil {
		return "", err
	}
	return string(secret.Data[ClusterKey]), nil
}

// CheckCluster fails unless the Secrets are empty, or belong to ClusterID.
func (k Keeper) CheckCluster(ctx context.Context) error {
	recorded, err := k.RecordedCluster(ctx)
	if err != nil || recorded == "" || recorded == k.ClusterID {
		return err
	}
	return fmt.Errorf("%w: its volume has cluster %s, but the Secrets have %s; keep the volume, and see docs/operate/kubernetes.md#a-volume-has-another-cluster",
		ErrOtherCluster, k.ClusterID, recorded)
}

// CoordinatorJoinToken returns the token in the Secret, or fails if the leader still has to replace it.
func (k Keeper) CoordinatorJoinToken(ctx context.Context) ([]byte, error) {
	authority, joins, err := k.joinState(ctx)
	if err != nil {
		return nil, err
	}
	token := k.join(identity.RoleCoordinator, "", joins, authority)
	secret, err := k.Store.Secret(ctx, token.secret)
	if err != nil {
		return nil, err
	}
	if !token.valid(string(secret.Data[idKey])) {
		return nil, fmt.Errorf("the leader has not replaced the token in the Secret %s", token.secret)
	}
	return secret.Data[TokenKey], nil
}

func (k Keeper) joinState(ctx context.Context) (*skerryv1.Authority, []*skerryv1.JoinToken, error) {
	ca, err := k.Joins.GetAuthority(ctx, connect.NewRequest(&skerryv1.GetAuthorityRequest{}))
	if err != nil {
		return nil, nil, err
	}
	joins, err := k.Joins.ListJoinTokens(ctx, connect.NewRequest(&skerryv1.ListJoinTokensRequest{}))
	if err != nil {
		return nil, nil, err
	}
	return ca.Msg.GetAuthority(), joins.Msg.Tokens, nil
}

// Refresh replaces each token that is missing or no longer works, and revokes those that no Secret or member has.
func (k Keeper) Refresh(ctx context.Context) error {
	if err := k.CheckCluster(ctx); err != nil {
		return err
	}
	// The tokens are read first, so that the pod of each is already among the CA's holders.
	own, tokens, err := k.tokenState(ctx)
	if err != nil {
		return err
	}
	authority, joins, err := k.joinState(ctx)
	if err != nil {
		return err
	}
	errs := []error{k.revoke(ctx, tokens, func(t *skerryv1.Token) bool { return k.isFormerMember(podOf(t), authority) })}
	for _, token := range []kind{
		k.join(identity.RoleCoordinator, k.Release+"-coordinator-*", joins, authority),
		k.join(identity.RoleRunner, k.Release+"-runner-*,"+k.Release+"-storage-*", joins, authority),
		k.bearer(skerryv1.RoleAdmin, own.GetSubject(), tokens),
		k.bearer(tokenrole.Metrics, "prometheus", tokens),
	} {
		if err := k.fill(ctx, token, authority.GetAuthorities()); err != nil {
			errs = append(errs, fmt.Errorf("Secret %s: %w", token.secret, err))
		}
	}
	return errors.Join(errs...)
}

func (k Keeper) fill(ctx context.Context, token kind, ca []byte) error {
	secret, err := k.Store.Secret(ctx, token.secret)
	if err != nil {
		return err
	}
	held := ""
	if len(secret.Data[TokenKey]) > 0 {
		held = string(secret.Data[idKey])
	}
	if err := token.revokeOthers(ctx, held); err != nil {
		return err
	}
	valid := token.valid(held)
	if valid && bytes.Equal(secret.Data[CAKey], ca) && string(secret.Data[ClusterKey]) == k.ClusterID {
		return nil
	}
	if secret.Data == nil {
		secret.Data = map[string][]byte{}
	}
	// This update comes first, so that a Secret that cannot be written does not cause a new token at each attempt.
	secret.Data[CAKey], secret.Data[ClusterKey] = ca, []byte(k.ClusterID)
	if err := k.Store.UpdateSecret(ctx, secret); err != nil || valid {
		return err
	}
	id, text, err := token.issue(ctx)
	if err != nil {
		return err
	}
	k.Log.InfoContext(ctx, "issued a token", "secret", token.secret, "id", id)
	secret.Data[idKey], secret.Data[TokenKey] = []byte(id), []byte(text)
	return k.Store.UpdateSecret(ctx, secret)
}

func (k Keeper) join(role, names string, known []*skerryv1.JoinToken, authority *skerryv1.Authority) kind {
	return kind{
		secret: JoinName(k.Release, role),
		valid: func(id string) bool {
			return slices.ContainsFunc(known, func(t *skerryv1.JoinToken) bool { return t.Id == id && admitsAll(t, authority) })
		},
		issue: func(ctx context.Context) (string, string, error) {
			req := &skerryv1.CreateJoinTokenRequest{Role: role, NamePattern: names, MaxUses: joinUses, ExpiresS: uint64(joinLife / time.Second)}
			res, err := k.Joins.CreateJoinToken(ctx, connect.NewRequest(req))
			if err != nil {
				return "", "", err
			}
			return res.Msg.Token.GetId(), res.Msg.Secret, nil
		},
		revokeOthers: func(ctx context.Context, id string) error {
			if id != "" {
				return nil // a replaced token expires, because a pod may not have its successor yet
			}
			return k.revokeJoins(ctx, known, names)
		},
	}
}

// admitsAll reports whether each new pod can join with a token. A token names the CA, and
// never admits a name that was removed or denied after its creation.
func admitsAll(t *skerryv1.JoinToken, authority *skerryv1.Authority) bool {
	created := t.Created.AsTime()
	excludes := func(h *skerryv1.CertificateHolder) bool {
		return h.Role == t.Role && h.Denied != nil && !created.After(h.Denied.AsTime())
	}
	worn := time.Until(t.Expires.AsTime()) < joinLife/2 || t.Uses > t.MaxUses/2
	return t.Revoked == nil && !worn && !created.Before(authority.Changed.AsTime()) && !slices.ContainsFunc(authority.Holders, excludes)
}

func (k Keeper) bearer(role, subject string, known []*skerryv1.Token) kind {
	name := k.Release + "-" + role
	description := "in the Secret " + name
	return kind{
		secret: name,
		valid: func(id string) bool {
			return slices.ContainsFunc(known, func(t *skerryv1.Token) bool { return t.Id == id && t.Revoked == nil })
		},
		issue: func(ctx context.Context) (string, string, error) {
			res, err := k.Tokens.CreateToken(ctx, connect.NewRequest(&skerryv1.CreateTokenRequest{Role: role, Subject: subject, Description: description}))
			if err != nil {
				return "", "", err
			}
			return res.Msg.Token.GetId(), res.Msg.Secret, nil
		},
		revokeOthers: func(ctx context.Context, id string) error {
			return k.revoke(ctx, known, func(t *skerryv1.Token) bool { return t.Role == role && t.Description == description && t.Id != id })
		},
	}
}
