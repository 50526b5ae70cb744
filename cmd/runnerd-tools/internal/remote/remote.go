// Package remote uses the API for background work, which must outlast a restart of the daemons.
package remote

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/api/apiretry"
	"skerry.internal/internal/base/retry"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Outage is how long work waits for an unreachable daemon.
const Outage = 5 * time.Minute

// RetryIf repeats f while its error is temporary, for up to Outage after the first failure.
func RetryIf(ctx context.Context, temporary func(error) bool, f func() error) error {
	err := f()
	if err == nil || !temporary(err) {
		return err
	}
	delays := retry.Backoff{First: 100 * time.Millisecond, Max: 2 * time.Second}
	err = delays.Do(ctx, Outage, temporary, f)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// Call makes a call that is safe to repeat.
func Call[In, Out any](ctx context.Context, method func(context.Context, *connect.Request[In]) (*connect.Response[Out], error), req *In) (out *Out, err error) {
	err = RetryIf(ctx, apiretry.Repeatable, func() error {
		res, err := method(ctx, connect.NewRequest(req))
		if err == nil {
			out = res.Msg
		}
		return err
	})
	return out, err
}

// ChildName names the child agent that has a role for a parent's workspace. Agents
// are never deleted and their number is limited, so workers reuse them.
func ChildName(parent, workspace, role string) string {
	return fmt.Sprintf("%.30s.%.20s.%.4x", parent, role, sha256.Sum256([]byte(workspace+"/"+role)))
}

// Token is a token that a worker created.
type Token struct {
	ID, Secret string
	// Credential acts as the token and evades its tool list.
	Credential string
	issuer     *client.Client
}

// Mint creates a token with the caller's network policies. It expires after
// lifetime, or with the caller's token if that is earlier.
func Mint(ctx context.Context, api *client.Client, req *skerryv1.CreateTokenRequest, lifetime time.Duration) (token Token, err error) {
	own, err := Call(ctx, api.Tokens.GetOwnToken, &skerryv1.GetOwnTokenRequest{})
	if err != nil {
		return token, err
	}
	req.NetworkPolicies = own.Token.GetNetworkPolicies()
	if expires := own.Token.GetExpires(); expires == nil || time.Until(expires.AsTime()) > lifetime+Outage {
		req.ExpiresS = uint64(lifetime.Seconds())
	}
	err = RetryIf(ctx, apiretry.Repeatable, func() error {
		res, err := api.Tokens.CreateToken(ctx, connect.NewRequest(req))
		if err == nil {
			token = Token{res.Msg.Token.GetId(), res.Msg.Secret, res.Header().Get("Skerry-Credential"), api}
		}
		return err
	})
	return token, err
}

// Revoke revokes the token, even if ctx has ended. If that fails, the token still expires.
func (t Token) Revoke(ctx context.Context) {
	_, _ = Call(context.WithoutCancel(ctx), t.issuer.Tokens.RevokeToken, &skerryv1.RevokeTokenRequest{TokenId: t.ID})
}

// CancelExecutions cancels the agent's unfinished executions whose idempotency key has a prefix.
func CancelExecutions(ctx context.Context, api *client.Client, prefix string) error {
	for _, state := range []string{skerryv1.StateQueued, skerryv1.StateRunning} {
		req := &skerryv1.ListExecutionsRequest{State: state, Limit: 200, AllowPartial: true}
		for more := true; more; more = req.PageToken != "" {
			list, err := Call(ctx, api.Executions.ListExecutions, req)
			if err != nil {
				return err
			}
			for _, e := range list.Executions {
				if !strings.HasPrefix(e.IdempotencyKey, prefix) {
					continue
				}
				if _, err := Call(ctx, api.Executions.CancelExecution, &skerryv1.CancelExecutionRequest{ExecutionId: e.Id, Reason: "its task ended"}); err != nil {
					return err
				}
			}
			req.PageToken = list.NextPageToken
		}
	}
	return nil
}

// Tools returns the client's ToolService.
func Tools(api *client.Client) skerryv1connect.ToolServiceClient {
	return skerryv1connect.NewToolServiceClient(api.Connection())
}

// Blame attributes an API error to a tool's parameter.
func Blame(field string, err error) error {
	p := problem.Of(err)
	wire, ok := errors.AsType[*connect.Error](problem.Connect(err))
	if p == nil || !ok {
		return err
	}
	message := strings.TrimSuffix(strings.TrimPrefix(wire.Message(), p.Field+": "), "; "+p.Remedy)
	blamed := &problem.Error{Code: wire.Code(), Reason: p.Reason, Message: message, Field: field, Limit: p.Limit, Retryable: p.Retryable}
	return blamed.WithRemedyOf(p)
}
