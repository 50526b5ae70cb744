package auth

import (
	"context"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// applyRevocation commits cmd, which revokes the tokens that match revokes.
// Without force it refuses to revoke the last valid admin token. Admin tokens have
// no parent, so revoking another token never cascades to one.
func (i *Issuer) applyRevocation(ctx context.Context, cmd *raftlogv1.Command, force bool, revokes func(*raftlogv1.Token) bool) (*raftlogv1.Answer, error) {
	unlock, err := i.revocations.Lock(ctx, "")
	if err != nil {
		return nil, err
	}
	defer unlock()
	valid, revoked, now := 0, 0, timestamppb.New(i.Store.Now())
	for _, token := range i.Store.Read().Tokens() {
		if token.GetRole() == skerryv1.RoleAdmin && state.Usable(token, now) {
			valid++
			if revokes(token) {
				revoked++
			}
		}
	}
	if !force && revoked > 0 && revoked == valid {
		return nil, problem.New(connect.CodeFailedPrecondition, problem.LastAdminToken,
			"create another one first (skerry token create --admin --agent NAME), or use --force and run coordinator admin-token on a coordinator's host",
			"this would revoke the last valid admin token")
	}
	if err := ctx.Err(); err != nil {
		return nil, err // after a change of leader, the count may be stale
	}
	// Hold the lock until the outcome is known, even if the caller disconnects.
	return i.Store.Apply(i.Background, cmd)
}
