package links

import (
	"context"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// LacksExecution reports whether the runner says that it has no record of an execution. It is false if the call fails.
func (l *Link) LacksExecution(ctx context.Context, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, AskTimeout)
	defer cancel()
	_, err := l.Control.FindExecution(ctx, connect.NewRequest(&skerryv1.FindExecutionRequest{ExecutionId: id}))
	return connect.CodeOf(err) == connect.CodeNotFound
}
