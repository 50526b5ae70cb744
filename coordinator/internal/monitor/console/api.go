package console

import (
	"context"
	"net/http"

	"skerry.internal/coordinator/internal/base/inprocess"
	"skerry.internal/internal/api/origin"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// api has the clients that pages use.
type api struct {
	agents       rpc.AgentServiceClient
	approvals    rpc.ApprovalServiceClient
	artifacts    rpc.ArtifactServiceClient
	audit        rpc.AuditServiceClient
	cluster      rpc.ClusterServiceClient
	environments rpc.EnvironmentServiceClient
	executions   rpc.ExecutionServiceClient
	files        rpc.FileServiceClient
	images       rpc.ImageServiceClient
	history      rpc.InstanceHistoryServiceClient
	instances    rpc.InstanceServiceClient
	npu          rpc.NPUServiceClient
	placement    rpc.InstancePlacementServiceClient
	pools        rpc.PoolServiceClient
	progress     rpc.ProgressServiceClient
	recipes      rpc.RecipeServiceClient
	runners      rpc.RunnerServiceClient
	tokens       rpc.TokenServiceClient
	transfers    rpc.TransferServiceClient
	usage        rpc.UsageServiceClient
	workspaces   rpc.WorkspaceServiceClient
}

func newAPI(calls http.Handler) *api {
	const base = inprocess.BaseURL
	h := asVisitor{calls}
	return &api{
		agents:       rpc.NewAgentServiceClient(h, base),
		approvals:    rpc.NewApprovalServiceClient(h, base),
		artifacts:    rpc.NewArtifactServiceClient(h, base),
		audit:        rpc.NewAuditServiceClient(h, base),
		cluster:      rpc.NewClusterServiceClient(h, base),
		environments: rpc.NewEnvironmentServiceClient(h, base),
		executions:   rpc.NewExecutionServiceClient(h, base),
		files:        rpc.NewFileServiceClient(h, base),
		images:       rpc.NewImageServiceClient(h, base),
		history:      rpc.NewInstanceHistoryServiceClient(h, base),
		instances:    rpc.NewInstanceServiceClient(h, base),
		npu:          rpc.NewNPUServiceClient(h, base),
		placement:    rpc.NewInstancePlacementServiceClient(h, base),
		pools:        rpc.NewPoolServiceClient(h, base),
		progress:     rpc.NewProgressServiceClient(h, base),
		recipes:      rpc.NewRecipeServiceClient(h, base),
		runners:      rpc.NewRunnerServiceClient(h, base),
		tokens:       rpc.NewTokenServiceClient(h, base),
		transfers:    rpc.NewTransferServiceClient(h, base),
		usage:        rpc.NewUsageServiceClient(h, base),
		workspaces:   rpc.NewWorkspaceServiceClient(h, base),
	}
}

type callerKey struct{}

// caller is whom an API call is made for. step is set if the call begins or ends a session.
type caller struct{ secret, address, step string }

func withCaller(r *http.Request, secret, step string) context.Context {
	return context.WithValue(r.Context(), callerKey{}, caller{secret, r.RemoteAddr, step})
}

// asVisitor makes calls with the token and address of the caller in their context.
type asVisitor struct{ handler http.Handler }

// Do implements connect.HTTPClient.
func (p asVisitor) Do(r *http.Request) (*http.Response, error) {
	who, _ := r.Context().Value(callerKey{}).(caller)
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+who.secret)
	origin.Origin{Via: origin.Console, Step: who.step}.Write(r.Header)
	r.RemoteAddr = who.address
	return inprocess.Stream(p.handler, r), nil
}
