package rpc

import (
	"context"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

const (
	logPage    = 64 << 10
	maxLogPage = 1 << 20
	// problemCheck is how soon a follower learns that a commit has failed.
	problemCheck = 250 * time.Millisecond
)

// ReadExecutionLogs implements ExecutionService.
func (s executions) ReadExecutionLogs(ctx context.Context, req *connect.Request[skerryv1.ReadExecutionLogsRequest]) (*connect.Response[skerryv1.ReadExecutionLogsResponse], error) {
	agent := req.Header().Get(skerryv1.HeaderAgent)
	size, err := limited("maxBytes", req.Msg.MaxBytes, logPage, maxLogPage)
	if err != nil {
		return nil, err
	}
	if err := checkStream(req.Msg.Stream); err != nil {
		return nil, err
	}
	// In this order: what is terminal now has all of its log.
	e, err := s.engine.Get(ctx, agent, req.Msg.ExecutionId)
	if err != nil {
		return nil, err
	}
	cursor := req.Msg.Cursor
	if req.Msg.TailBytes != nil {
		if *req.Msg.TailBytes == 0 { // the caller wants only a cursor to follow from
			s.engine.Logs.Expect(e.Id)
		}
		total, err := s.engine.Logs.Bytes(ctx, e)
		if err != nil {
			return nil, err
		}
		cursor = total - min(uint64(*req.Msg.TailBytes), total)
	}
	page, err := s.engine.Logs.Read(e, cursor, size)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.ReadExecutionLogsResponse{NextCursor: page.Next, DroppedBytes: page.Dropped, State: e.State,
		Records: records(page, req.Msg.Stream), End: page.EOF && skerryv1.Terminal(e.State)}
	return connect.NewResponse(out), nil
}

func checkStream(stream string) error {
	switch stream {
	case "", "stdout", "stderr":
		return nil
	}
	return problem.Invalid("stream", "use stdout, stderr or nothing for both", "%.64q is not a stream", stream)
}

// records shows those of one stream, or all. Cursors count both streams.
func records(page supervisor.LogPage, stream string) []*skerryv1.LogRecord {
	var out []*skerryv1.LogRecord
	for _, r := range page.Records {
		name := streamName(r.Stream)
		if stream != "" && name != stream {
			continue
		}
		out = append(out, &skerryv1.LogRecord{Cursor: r.Cursor, Stream: name, Time: timestamppb.New(r.Time), Data: r.Data})
	}
	return out
}

// FollowExecutionLogs implements ExecutionService.
func (s executions) FollowExecutionLogs(ctx context.Context, req *connect.Request[skerryv1.FollowExecutionLogsRequest], stream *connect.ServerStream[skerryv1.FollowExecutionLogsResponse]) error {
	agent := req.Header().Get(skerryv1.HeaderAgent)
	if err := checkStream(req.Msg.Stream); err != nil {
		return err
	}
	id, cursor := req.Msg.ExecutionId, req.Msg.Cursor
	if _, err := s.engine.Get(ctx, agent, id); err != nil {
		return err
	}
	// An answer at once, though there may be no output for long: the caller
	// then knows that it follows.
	if err := stream.Send(&skerryv1.FollowExecutionLogsResponse{NextCursor: cursor}); err != nil {
		return err
	}
	for page, err := range s.engine.Logs.Follow(ctx, id, cursor) {
		if err != nil {
			return err
		}
		cursor = page.Next
		out := &skerryv1.FollowExecutionLogsResponse{Records: records(page, req.Msg.Stream), NextCursor: cursor, DroppedBytes: page.Dropped}
		if err := stream.Send(out); err != nil {
			return err
		}
	}
	e, err := s.awaitEnd(ctx, agent, id, cursor, stream)
	if err != nil {
		return err
	}
	if !skerryv1.Terminal(e.State) {
		return problem.New(connect.CodeUnavailable, problem.NotRunning, "repeat the call", "the execution waits for a pilot").Retry()
	}
	// Retention may have removed the whole log.
	end := max(cursor, e.GetStdout().GetTotalBytes()+e.GetStderr().GetTotalBytes())
	return stream.Send(&skerryv1.FollowExecutionLogsResponse{NextCursor: end, DroppedBytes: end - cursor, End: true, Execution: e})
}

// awaitEnd returns the final record, and reports meanwhile why the execution does not finish.
func (s executions) awaitEnd(ctx context.Context, agent, id string, cursor uint64, stream *connect.ServerStream[skerryv1.FollowExecutionLogsResponse]) (*skerryv1.Execution, error) {
	for sent := ""; s.engine.Live(id) && !s.engine.Stopped(); {
		e, err := s.engine.Await(ctx, agent, id, problemCheck)
		if err == nil && e.GetProblem() != "" && e.GetProblem() != sent {
			sent = e.GetProblem()
			err = stream.Send(&skerryv1.FollowExecutionLogsResponse{NextCursor: cursor, Problem: sent})
		}
		if err != nil || skerryv1.Terminal(e.GetState()) && !s.engine.Live(id) {
			return e, err
		}
	}
	return s.engine.AwaitEnd(ctx, agent, id)
}

func streamName(s supervisor.Stream) string {
	if s == supervisor.Stderr {
		return "stderr"
	}
	return "stdout"
}
