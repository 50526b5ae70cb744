package instances

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Leases implements skerry.v1.LeaseService.
type Leases struct {
	Store statestore.Store
	// CheckQuota returns an error if a quota of the caller forbids a call.
	CheckQuota func(ctx context.Context, procedure string, req any) *problem.Error
}

// AdmitLease implements LeaseServiceHandler.
func (l Leases) AdmitLease(ctx context.Context, req *connect.Request[skerryv1.AdmitLeaseRequest]) (*connect.Response[skerryv1.AdmitLeaseResponse], error) {
	view := l.Store.Read()
	token := view.Token(req.Msg.GetTokenId())
	id := auth.IdentityOf(view, token, false)
	if !auth.Valid(token, l.Store.Now()) || id.Agent == nil || id.Subject != req.Msg.GetAgent() || !id.May(skerryv1.PermissionNPU) || !id.Allows(auth.Caller(ctx).Subject) {
		return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "its owner can resume the instance with a valid token, also while it runs",
			"the token that allowed this instance to lease devices has expired or was revoked")
	}
	if err := routing.NotPurged(view, id.Subject); err != nil {
		return nil, err
	}
	command := &skerryv1.RunCommandRequest{Options: &skerryv1.RunOptions{Npu: 1}}
	if refusal := l.CheckQuota(auth.WithIdentity(ctx, id), skerryv1connect.ExecutionServiceRunCommandProcedure, command); refusal != nil {
		return nil, refusal
	}
	return connect.NewResponse(&skerryv1.AdmitLeaseResponse{}), nil
}
