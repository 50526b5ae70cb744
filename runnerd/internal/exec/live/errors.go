package live

import (
	"connectrpc.com/connect"

	"skerry.internal/internal/api/action"
	"skerry.internal/proto/problem"
)

// Missing is the error for an execution that does not exist, or is another agent's.
func Missing(id string) error {
	const most = 40
	return problem.Missing("executionId", "no execution %.*s", most, id)
}

// ShuttingDown is the error for a call that the daemon's shutdown ends.
func ShuttingDown() error {
	return problem.New(connect.CodeUnavailable, problem.ShuttingDown, "try again", "the runner is shutting down").Retry()
}

// NotRunning is the error for a call that needs a running command.
func NotRunning() error {
	p := problem.New(connect.CodeFailedPrecondition, problem.NotRunning, "", "the execution does not run any more, or not yet").
		Suggest("look at its record with %s", action.GetExecution)
	p.Field = "executionId"
	return p
}
