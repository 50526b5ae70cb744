package instanceio

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Follow passes an execution's output from a cursor on to handle, and returns the execution when it has ended.
// Unlike the client's FollowLogs, it reconnects for as long as the context's Patience allows.
func Follow(ctx context.Context, api skerryv1connect.ExecutionServiceClient, id string, cursor uint64, handle func(*skerryv1.FollowExecutionLogsResponse) error) (*skerryv1.Execution, error) {
	var failed failures
	for {
		final, err := followOnce(ctx, api, id, cursor, func(page *skerryv1.FollowExecutionLogsResponse) error {
			PatienceOf(ctx).Note(nil)
			failed, cursor = failures{}, page.NextCursor
			return handle(page)
		})
		if !failed.retry(ctx, err) {
			return final, err
		}
	}
}

func followOnce(ctx context.Context, api skerryv1connect.ExecutionServiceClient, id string, cursor uint64, handle func(*skerryv1.FollowExecutionLogsResponse) error) (*skerryv1.Execution, error) {
	in, err := api.FollowExecutionLogs(ctx, connect.NewRequest(&skerryv1.FollowExecutionLogsRequest{ExecutionId: id, Cursor: cursor}))
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }()
	for in.Receive() {
		if err := handle(in.Msg()); err != nil {
			return nil, handlerError{err}
		}
		if in.Msg().End {
			return in.Msg().Execution, nil
		}
	}
	if in.Err() != nil {
		return nil, in.Err()
	}
	return nil, connect.NewError(connect.CodeUnavailable, errors.New("the output ended early"))
}

// handlerError hides the type of a handler's error, which could look like an outage.
type handlerError struct{ error }

func (e handlerError) Is(target error) bool { return errors.Is(e.error, target) }
