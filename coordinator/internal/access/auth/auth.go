package auth

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/toolpolicy"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type placer interface {
	Offered(id Identity) (out []string)
}

// Identity is who makes a call.
type Identity struct {
	TokenID string
	Role    string
	// Subject is the agent's name, or the runner's for role "runner".
	Subject string
	// Agent is its record at the start of the call. It is nil for a runner.
	Agent   *raftlogv1.Agent
	Expires time.Time
	// Certificate: the caller showed one, and no token.
	Certificate bool
	// policies are the network policies that the token names.
	policies []string
	// permissions and runners bound an agent's token; empty: all.
	permissions []string
	Runners     []string
	// Policy has the tool policies of the token and its ancestors.
	Policy toolpolicy.Chain
	// Delegated is set for a tool worker that acts for the token.
	Delegated bool
}

// Networks is what a runner is told of the network policies that the caller may
// name, beside "none" and the runner's public ones.
func (id Identity) Networks() string {
	if id.Role == skerryv1.RoleAdmin {
		return skerryv1.AllNetworks
	}
	return strings.Join(id.policies, ",")
}

// GrantsNetwork reports whether the token may name a network policy that is not public.
func (id Identity) GrantsNetwork(policy string) bool {
	return id.Role == skerryv1.RoleAdmin || slices.Contains(id.policies, policy)
}

type identityKey struct{}

// WithIdentity sets the identity that Caller returns.
func WithIdentity(ctx context.Context, id Identity) context.Context {
	return context.WithValue(ctx, identityKey{}, id)
}

// Caller gives the identity that the authentication before every handler set.
func Caller(ctx context.Context) Identity {
	id, _ := ctx.Value(identityKey{}).(Identity)
	return id
}

// Authorizer authenticates calls, applies their rules and ends them with their
// tokens.
type Authorizer struct {
	Store       statestore.Store
	Refuse      rpcerr.Writer
	MaxInFlight atomic.Uint32
	Calls       callSet
	Shares      task.Counter
}

// Authorize checks who calls and whether they may, before anything of the body
// is read, and answers refusals in the caller's own protocol.
func (a *Authorizer) Authorize(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rule := rules.For(r.URL.Path)
		if rule.Open() {
			if err := a.underShare(next, w, r); err != nil {
				a.Refuse(w, r, err)
			}
			return
		}
		id, err := a.Authenticate(r, a.Store.Now())
		if err != nil {
			w.Header().Set("WWW-Authenticate", "Bearer")
			a.Refuse(w, r, err)
			return
		}
		switch refusal := id.checkPolicy(r, rule); {
		case rule.Rule == nil:
			a.Refuse(w, r, problem.New(connect.CodeUnimplemented, problem.Unsupported, "see docs/reference/rpc.md for the available calls", "no such call"))
		case !slices.Contains(rule.Roles(), id.Role):
			a.Refuse(w, r, problem.New(connect.CodePermissionDenied, problem.PermissionDenied,
				"use a token with role "+strings.Join(rule.Roles(), " or "), "a token with role %s may not make this call", id.Role))
		case !id.May(rule.GetPermission()):
			a.Refuse(w, r, NoPermission(rule.GetPermission()))
		case refusal != nil:
			a.Refuse(w, r, refusal)
		default:
			if err := a.underToken(next, w, r, id); err != nil {
				a.Refuse(w, r, err)
			}
		}
	})
}

// Authenticate finds the token in the replicated state on each call, so that
// revocation works at once.
func (a *Authorizer) Authenticate(r *http.Request, now time.Time) (Identity, *problem.Error) {
	if id, refusal, ok := a.authenticatePeer(r, now); ok {
		return id, refusal
	}
	scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return Identity{}, Unauthenticated("no bearer token in the Authorization header")
	}
	secret, expiry, delegated := strings.Cut(strings.TrimSpace(secret), ".")
	id, hash, ok := ParseSecret(secret)
	if !ok {
		return Identity{}, Unauthenticated("the token is malformed")
	}
	token := a.Store.Read().Token(id)
	var stored [sha256.Size]byte
	copy(stored[:], token.GetHash())
	same := subtle.ConstantTimeCompare(stored[:], hash[:]) == 1
	if delegated {
		same = validDelegation(a.Store.Read(), id, expiry, hash, now)
	}
	switch {
	case token == nil || !same:
		return Identity{}, Unauthenticated("the token is unknown")
	case token.GetRevoked() != nil:
		return Identity{}, Unauthenticated("the token was revoked")
	case expired(token, now):
		return Identity{}, tokenExpired()
	}
	return IdentityOf(a.Store.Read(), token, delegated), nil
}

// Valid reports whether a token exists and is neither revoked nor expired.
func Valid(token *raftlogv1.Token, now time.Time) bool {
	return token != nil && token.GetRevoked() == nil && !expired(token, now)
}

// IdentityOf returns who acts with a valid token.
func IdentityOf(view state.Reader, token *raftlogv1.Token, delegated bool) Identity {
	out := Identity{TokenID: token.GetId(), Role: token.GetRole(), Subject: token.GetSubject(), policies: token.GetNetworkPolicies(),
		permissions: token.GetPermissions(), Runners: token.GetRunners(), Policy: policiesOf(view, token), Delegated: delegated}
	if delegated {
		out.Role = skerryv1.RoleAgent
	}
	if out.Role != skerryv1.RoleRunner {
		out.Agent = view.Agent(out.Subject)
	}
	if token.GetExpires() != nil {
		out.Expires = token.GetExpires().AsTime()
	}
	return out
}

func expired(token *raftlogv1.Token, now time.Time) bool {
	return token.GetExpires() != nil && !now.Before(token.GetExpires().AsTime())
}

// Unauthenticated rejects a caller's credentials.
func Unauthenticated(why string) *problem.Error {
	return problem.New(connect.CodeUnauthenticated, problem.Unauthenticated,
		"ask an admin for a token (skerry token create) and set SKERRY_TOKEN, or send it as Authorization: Bearer", "%s", why)
}

// SecretBytes is the number of random bytes in a token.
const SecretBytes = 32

// ParseSecret splits "sk_<token id without prefix>_<secret>" and hashes the
// secret. It says nothing about whether such a token exists.
func ParseSecret(text string) (tokenID string, hash [sha256.Size]byte, ok bool) {
	rest, ok := strings.CutPrefix(text, "sk_")
	if !ok {
		return "", hash, false
	}
	id, secret, ok := strings.Cut(rest, "_")
	if !ok || len(secret) != hex.EncodedLen(SecretBytes) {
		return "", hash, false
	}
	return "tk_" + id, sha256.Sum256([]byte(secret)), true
}

// NewSecret returns the random part of a token and the hash to store.
func NewSecret() (secret string, hash [sha256.Size]byte) {
	var raw [SecretBytes]byte
	_, _ = rand.Read(raw[:]) // never fails
	secret = hex.EncodeToString(raw[:])
	return secret, sha256.Sum256([]byte(secret))
}
