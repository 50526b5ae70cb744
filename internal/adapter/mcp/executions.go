package mcp

import (
	"context"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

var executionTools = []tool{{
	name: "execution_status", title: "Show or list executions", toolset: "executions", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Show an execution's state, verdict, output, changed files and snapshot. Without execution_id, list your newest executions.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		ID    string `json:"execution_id,omitempty" jsonschema:"Execution to show. Omit it to list executions."`
		Wait  uint32 `json:"wait_ms,omitempty" max:"3600000" jsonschema:"With execution_id: milliseconds to wait, within your client's timeout. Default: 0."`
		State string `json:"state,omitempty" enum:"queued,running,completed,failed,cancelled,unknown" jsonschema:"Without execution_id: list only executions in this state."`
	}) (*result, error) {
		if a.ID == "" {
			return listExecutions(ctx, c.Executions, a.State)
		}
		e, err := waiting[*skerryv1.Execution]{given: &a.Wait, from: &skerryv1.Execution{Id: a.ID}, again: look(ctx, c.Executions), say: runningText}.run(ctx)
		if err != nil {
			return nil, err
		}
		return executionResult(ctx, e)
	}),
}, {
	name: "execution_cancel", title: "Cancel an execution", toolset: "executions", permission: skerryv1.PermissionShell, effect: idempotent,
	description: "Stop all processes of an execution with SIGTERM, then SIGKILL. Returns once they have exited and the files are committed, " +
		"or after ten seconds; in that case follow it with execution_status. Has no effect on a finished execution.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		ID string `json:"execution_id" jsonschema:"Execution to cancel."`
	}) (*result, error) {
		res, err := invoke(ctx, c.Executions.CancelExecution, &skerryv1.CancelExecutionRequest{ExecutionId: a.ID, Reason: "cancelled by the agent"})
		if err != nil {
			return nil, err
		}
		return executionResult(ctx, res.Execution)
	}),
}}

func listExecutions(ctx context.Context, c Executions, state string) (*result, error) {
	res, err := c.ListExecutions(ctx, connect.NewRequest(&skerryv1.ListExecutionsRequest{State: state, Limit: listedExecutions, AllowPartial: true}))
	if err != nil {
		return nil, err
	}
	return executionList(res.Msg, state)
}
