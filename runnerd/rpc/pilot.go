package rpc

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/cluster/allocation"
	"skerry.internal/runnerd/internal/host/health"
	"skerry.internal/runnerd/journal"
)

// pollPage is small, because the coordinator copies a page before it polls again.
const pollPage = 32

// diskFailed is the reason of a pilot that leaves because of its disk.
const diskFailed = "DISK_FAILED"

// pilot is PilotControlService.
type pilot struct {
	allocation *allocation.Clock
	records    *execution.HeldRecords
	stopped    <-chan struct{}
	journal    *journal.Journal
	disk       *health.Disk
	// polled: a coordinator has addressed this runner as a pilot.
	polled *atomic.Bool
	log    *slog.Logger
}

// PollPilot implements PilotControlService.
func (s pilot) PollPilot(ctx context.Context, req *connect.Request[skerryv1.PollPilotRequest]) (*connect.Response[skerryv1.PollPilotResponse], error) {
	s.polled.Store(true)
	s.allocation.Set(time.Time{}, req.Msg.GetLeave().GetReason(), req.Msg.GetLeave().GetMessage())
	limit := time.After(min(time.Duration(req.Msg.GetWaitMs())*time.Millisecond, MaxWait))
	for {
		if broken := s.disk.LastingProblem(); broken != "" {
			s.allocation.Set(time.Time{}, diskFailed, broken)
		}
		more := s.journal.Ended()
		allocation, changed := s.allocation.Status()
		out := &skerryv1.PollPilotResponse{Allocation: allocation, Cursor: req.Msg.GetAfter()}
		var err error
		if s.disk.Problem() == "" || req.Msg.GetKnown().GetLeaving() != nil { // otherwise the journal may be unreadable
			err = s.addEnds(ctx, out)
		}
		if err != nil || out.Cursor != req.Msg.GetAfter() || !proto.Equal(allocation, req.Msg.GetKnown()) {
			return answer(out, err)
		}
		select {
		case <-more:
		case <-changed:
		case <-time.After(loadEvery): // for the disk
		case <-limit:
			return answer(out, nil)
		case <-s.stopped:
			return answer(out, nil)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// addEnds adds the page after out's cursor, and advances that.
func (s pilot) addEnds(ctx context.Context, out *skerryv1.PollPilotResponse) error {
	ends, err := s.journal.EndsAfter(ctx, out.Cursor, pollPage)
	for _, end := range ends {
		out.Cursor = end.Seq
		if _, err := ids.Parse(ids.Execution, end.Record.GetId()); err == nil {
			out.Ended = append(out.Ended, &skerryv1.EndedExecution{Id: end.Record.GetId(), Agent: end.Record.GetAgent()})
		}
	}
	return err
}

// DismissPilot implements PilotControlService.
func (s pilot) DismissPilot(context.Context, *connect.Request[skerryv1.DismissPilotRequest]) (*connect.Response[skerryv1.DismissPilotResponse], error) {
	s.log.Info("handover complete")
	s.allocation.Dismiss()
	return answer(&skerryv1.DismissPilotResponse{}, nil)
}

// ExportExecution implements PilotControlService.
func (s pilot) ExportExecution(ctx context.Context, req *connect.Request[skerryv1.ExportExecutionRequest], stream *connect.ServerStream[skerryv1.ExportExecutionResponse]) error {
	return s.records.Export(ctx, req.Msg.GetAgent(), req.Msg.GetExecutionId(), func(part *skerryv1.ExecutionPart) error {
		return stream.Send(&skerryv1.ExportExecutionResponse{Part: part})
	})
}

// ImportExecution implements PilotControlService.
func (s pilot) ImportExecution(ctx context.Context, stream *connect.ClientStream[skerryv1.ImportExecutionRequest]) (*connect.Response[skerryv1.ImportExecutionResponse], error) {
	if !stream.Receive() && stream.Err() != nil {
		return nil, stream.Err()
	}
	err := s.records.Import(ctx, stream.Msg().GetPart().GetRecord(), func(yield func(*skerryv1.ExecutionPart, error) bool) {
		for stream.Receive() {
			if !yield(stream.Msg().GetPart(), nil) {
				return
			}
		}
		if err := stream.Err(); err != nil {
			yield(nil, err)
		}
	})
	return answer(&skerryv1.ImportExecutionResponse{}, err)
}

// admit checks that a new execution fits into the allocation, and gives it the id that
// a storage runner chose.
func (s *submitter) admit(req connect.AnyRequest, record *skerryv1.Execution) error {
	if id, err := ids.Parse(ids.Execution, req.Header().Get(skerryv1.HeaderExecution)); err == nil {
		record.Id = id.String()
	}
	if s.allocation == nil {
		return nil
	}
	var timeout time.Duration
	if run, ok := req.Any().(interface{ GetOptions() *skerryv1.RunOptions }); ok {
		if run.GetOptions().GetInstance() != "" { // no other pilot could run it
			return nil
		}
		timeout = time.Duration(run.GetOptions().GetTimeoutS()) * time.Second
	}
	return s.allocation.Admit(timeout)
}
