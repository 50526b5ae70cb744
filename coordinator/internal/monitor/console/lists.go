package console

import (
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// These pages each show the response of one call.

const rowsPerPage = 50

func workspacesPage(v *visit) (any, error) {
	return call(v, v.api.workspaces.ListWorkspaces, &skerryv1.ListWorkspacesRequest{All: true, LargestFirst: true,
		Agent: strings.TrimSpace(v.Query("agent")), Runner: strings.TrimSpace(v.Query("runner")), Limit: rowsPerPage, PageToken: v.Query("page")})
}

func executionsPage(v *visit) (any, error) {
	return call(v, v.api.executions.ListExecutions, &skerryv1.ListExecutionsRequest{
		AllowPartial: true, State: v.Query("state"), Limit: rowsPerPage, PageToken: v.Query("page")})
}

func poolsPage(v *visit) (any, error) {
	return call(v, v.api.pools.ListPools, &skerryv1.ListPoolsRequest{})
}

func transfersPage(v *visit) (any, error) {
	return call(v, v.api.transfers.ListTransfers, &skerryv1.ListTransfersRequest{
		Everybody: v.Admin(), State: v.Query("state"), Limit: rowsPerPage, PageToken: v.Query("page")})
}

func auditPage(v *visit) (any, error) {
	return call(v, v.api.audit.ListAuditRecords, &skerryv1.ListAuditRecordsRequest{Agent: strings.TrimSpace(v.Query("agent")),
		Action: strings.TrimSpace(v.Query("action")), Result: v.Query("result"), Limit: rowsPerPage, PageToken: v.Query("page")})
}

func approvalsPage(v *visit) (any, error) {
	return call(v, v.api.approvals.ListApprovals, &skerryv1.ListApprovalsRequest{})
}

func artifactsPage(v *visit) (any, error) {
	return call(v, v.api.artifacts.ListArtifacts, &skerryv1.ListArtifactsRequest{Limit: rowsPerPage, PageToken: v.Query("page")})
}

func progressPage(v *visit) (any, error) {
	return call(v, v.api.progress.GetProgress, &skerryv1.GetProgressRequest{})
}
