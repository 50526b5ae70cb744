package auth

import (
	"fmt"

	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// One caller's share of Limits.MaxInFlight, of which few callers can't leave
	// nothing to others, and what a caller gets in any case.
	shareOfCalls = 8
	// LeastShare is the smallest share.
	LeastShare = 64
	// Anonymous are callers with neither token nor certificate.
	Anonymous = "anonymous"
)

// enterShare counts a call of one caller until leave. It is asked where the
// caller is known, so on the leader: a follower's calls end with its refusal.
func (a *Authorizer) enterShare(key, who string) (leave func(), refusal *problem.Error) {
	all := a.MaxInFlight.Load()
	most := max(min(all, LeastShare), all/shareOfCalls)
	if !a.Shares.Take(key, most) {
		return nil, problem.Limit("", fmt.Sprintf("%d concurrent calls for %s", most, who), "retry after other calls have finished").Retry()
	}
	return func() { a.Shares.Give(key) }, nil
}

// share says who shares in the calls of a caller: an agent with its ancestors
// and all their descendants, as it can make children at will.
func (id Identity) share(view state.Reader) (key, who string) {
	if id.Role != skerryv1.RoleAgent {
		return id.Role + " " + id.Subject, "one " + id.Role
	}
	return id.Role + " " + view.Root(id.Subject), "a top-level agent and its descendants"
}

// ShareOf names the group of callers whose limits a caller shares.
func (a *Authorizer) ShareOf(id Identity) string {
	key, _ := id.share(a.Store.Read())
	return key
}
