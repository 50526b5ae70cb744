package auth

import (
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// grantHostPorts checks a new token that names rules.HostPorts. The state cannot, because it takes a
// minter without permissions for one that has all. Alone, it is added to what the token would get without it.
func grantHostPorts(minter Identity, token *raftlogv1.Token) error {
	i := slices.Index(token.Permissions, rules.HostPorts)
	switch {
	case i < 0:
	case !minter.May(rules.HostPorts):
		e := problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "ask an admin for the token", "the calling token does not allow %q", rules.HostPorts)
		e.Field = fmt.Sprintf("permissions[%d]", i)
		return e
	case len(token.Permissions) == 1:
		usual := slices.DeleteFunc(slices.Clone(rules.Permissions), func(p string) bool { return !minter.May(p) })
		token.Permissions = append(usual, rules.HostPorts)
	}
	return nil
}
