package history

import (
	"cmp"
	"context"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ReportInstanceFault implements InstanceHistoryServiceHandler. Records are stored by agent, so a caller changes only its own.
func (s *Service) ReportInstanceFault(ctx context.Context, req *connect.Request[skerryv1.ReportInstanceFaultRequest]) (*connect.Response[skerryv1.ReportInstanceFaultResponse], error) {
	q, caller, recorder := req.Msg, auth.Caller(ctx), s.collector.Recorder
	if err := checkReport(q); err != nil {
		return nil, err
	}
	unlock, err := s.agents.Lock(ctx, caller.Subject)
	if err != nil {
		return nil, err
	}
	defer unlock()
	id, err := s.idOf(ctx, caller.Subject, q)
	if err != nil {
		return nil, unavailable(err)
	}
	now := timestamppb.New(s.collector.Store.Now())
	report := instancerecord.ForHistory(&skerryv1.Instance{Id: id, Agent: caller.Subject, IdempotencyKey: q.IdempotencyKey, Created: now, Stopped: now,
		Spec: &skerryv1.InstanceSpec{Image: q.Image, Labels: q.Labels}, EndOwner: ending.Cluster, EndCause: q.Cause, Detail: q.Detail,
		Fault: &skerryv1.InstanceFault{Cause: q.Cause, Detail: instancerecord.Clip(q.Detail), Time: now}})
	report.Changed = nil // any other version is later, and takes only the fault
	recorder.add(caller.Subject, id, func(current *record) *record {
		if current.GetRunner() != "" && !caller.Allows(current.Runner) {
			return current
		}
		if ending.IsWait(q.Cause) {
			return withMissedDeadline(current, q)
		}
		return merge(current, report)
	})
	if err := recorder.Flush(ctx); err != nil {
		return nil, unavailable(err)
	}
	return connect.NewResponse(&skerryv1.ReportInstanceFaultResponse{}), nil
}

// withMissedDeadline annotates a record with a wait that a client has given up. It accepts nil.
func withMissedDeadline(r *record, q *skerryv1.ReportInstanceFaultRequest) *record {
	if r == nil {
		return nil
	}
	r = proto.CloneOf(r)
	r.Suspicions = ending.MergeSuspicions(r.Suspicions, &skerryv1.Suspicion{Cause: q.Cause, Detail: instancerecord.Clip(q.Detail), Deadline: true})
	return r
}

func checkReport(q *skerryv1.ReportInstanceFaultRequest) error {
	switch {
	case ending.IsWait(q.Cause) && q.InstanceId == "":
		return problem.Invalid("instanceId", "set it to the instance that has waited", "is empty")
	case !ending.IsFault(q.Cause) && !ending.IsWait(q.Cause):
		return problem.Invalid("cause", "use one of "+strings.Join(ending.Faults(), ", "), "%.64q is not a fault of the cluster", q.Cause)
	case q.InstanceId == "" && q.IdempotencyKey == "":
		return problem.Invalid("instanceId", "set it, or the idempotencyKey of the start", "is empty")
	case len(q.IdempotencyKey) > maxKey:
		return problem.Limit("idempotencyKey", "128 bytes", "use the key of the start")
	}
	return cmp.Or(checkLabels(q.Labels), checkID(q.InstanceId))
}

// idOf returns the id that a report names, that of the latest record with its key, or a new one.
func (s *Service) idOf(ctx context.Context, agent string, q *skerryv1.ReportInstanceFaultRequest) (id string, err error) {
	recorder := s.collector.Recorder
	if err := recorder.Flush(ctx); err != nil || q.InstanceId != "" {
		return q.InstanceId, err
	}
	id = ids.New(ids.Instance, 0, s.collector.Store.Now()).String()
	err = recorder.db.read(ctx, func(t table) error {
		return t.each(ctx, []any{&id}, func() {}, "SELECT id FROM records WHERE agent = ? AND key = ? AND key != '' AND NOT replaced ORDER BY id DESC LIMIT 1", agent, q.IdempotencyKey)
	})
	return id, err
}
