package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	resumeFor   = time.Minute
	resumePause = 300 * time.Millisecond
)

// ErrInterrupted means that [Client.FollowLogs] gave up reconnecting. The
// execution is unaffected; follow it again from the last page's NextCursor.
var ErrInterrupted = errors.New("output interrupted")

// FollowLogs passes each page of an execution's output to handle, and returns the
// execution once it has ended. An error from handle stops it and is returned.
//
// After a [Temporary] failure it reconnects for up to a minute and resumes at the
// same byte, unless the client has never reached the cluster. A page's
// DroppedBytes counts output that the runner no longer has.
func (c *Client) FollowLogs(ctx context.Context, req *skerryv1.FollowExecutionLogsRequest, handle func(*skerryv1.FollowExecutionLogsResponse) error) (*skerryv1.Execution, error) {
	f := follower{req: proto.CloneOf(req), handle: handle}
	if c.transport.reached.Load() {
		f.seen = time.Now()
	}
	for {
		final, err := f.stream(ctx, c)
		if f.stopped || ctx.Err() != nil || f.seen.IsZero() || !Temporary(err) {
			return final, err
		}
		if time.Since(f.seen) > resumeFor {
			return nil, fmt.Errorf("%w: %w", ErrInterrupted, err)
		}
		if !pause.For(ctx, resumePause) {
			return nil, ctx.Err()
		}
	}
}

type follower struct {
	req     *skerryv1.FollowExecutionLogsRequest
	handle  func(*skerryv1.FollowExecutionLogsResponse) error
	stopped bool      // by handle
	seen    time.Time // when it last had a connection
}

func (f *follower) stream(ctx context.Context, c *Client) (*skerryv1.Execution, error) {
	in, err := c.Executions.FollowExecutionLogs(ctx, connect.NewRequest(f.req))
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }()
	connected := false
	for in.Receive() {
		if connected && proto.Equal(in.Msg(), &skerryv1.FollowExecutionLogsResponse{NextCursor: f.req.Cursor}) {
			continue // a keep-alive
		}
		connected, f.req.Cursor = true, in.Msg().NextCursor
		if err := f.handle(in.Msg()); err != nil {
			f.stopped = true
			return nil, err
		}
		if in.Msg().End {
			return in.Msg().Execution, nil
		}
	}
	if connected {
		f.seen = time.Now()
	}
	if in.Err() == nil {
		return nil, connect.NewError(connect.CodeUnavailable, errors.New("the output ended early"))
	}
	return nil, in.Err()
}
