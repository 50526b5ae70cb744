package containers

import (
	"context"
	"errors"
	"net/http"
	"time"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// faults finds and reports what the cluster has done to a container.
type faults struct{ b *box }

// patience is the lease, unless that has already passed without contact.
func (f faults) patience() time.Duration {
	if r := f.b.get(); r.unreachable && r.Fault != nil {
		return 0
	}
	if closing := f.b.t.closing.Load(); closing != nil {
		return closing.Limit()
	}
	return f.b.t.cfg.Lease
}

// report accepts nil.
func (f faults) report(fault *instanceio.Fault) {
	switch b, r := f.b, f.b.get(); {
	case fault == nil:
	case r.Instance == "":
		b.t.cfg.Faults.ReportStart(b.ctx, instance(f).key(), b.t.labels(r), fault)
	default:
		b.t.cfg.Faults.Report(b.ctx, r.Instance, fault)
	}
}

// behind returns the fault that made a call fail, or nil.
func (f faults) behind(err error) *instanceio.Fault {
	if fault, ok := errors.AsType[*instanceio.Fault](err); ok {
		return fault
	}
	switch r := f.b.get(); {
	case errors.Is(err, context.Canceled):
	case instanceio.IsOutage(err):
		return &instanceio.Fault{Cause: ending.Unreachable, Detail: protocol.Message(err)}
	case !hasEnded(err) || r.Instance == "":
	case r.Fault != nil:
		return r.Fault
	default:
		return instanceio.FindFault(f.b.ctx, f.b.t.cfg.API, r.Instance, r.Runner)
	}
	return nil
}

// blame replaces an error with the fault behind it, and reports that. A client would take
// the 404 of a lost instance for a file that its task has not written.
func (f faults) blame(err error) error {
	fault := f.behind(err)
	if fault == nil {
		return err
	}
	f.report(fault)
	return fault
}

// serve runs a handler with the container's patience. It also reports an outage that has ended the
// request without an error, because the response had begun or the client has left.
func (f faults) serve(w http.ResponseWriter, r *http.Request, handle func(*box, http.ResponseWriter, *http.Request) error) error {
	patience := &instanceio.Patience{Limit: f.patience}
	defer func() { f.report(f.behind(patience.Outage())) }()
	return f.blame(handle(f.b, w, r.WithContext(patience.Apply(r.Context()))))
}

// ofExec returns an error if the result of a command in the run that before shows is the cluster's.
func (f faults) ofExec(before *record, e *skerryv1.Execution) error {
	b := f.b
	err := instanceio.CheckCommand(b.ctx, b.t.cfg.API.Instances, before.Instance, e)
	if err != nil || e.GetVerdict().GetReason() != problem.InstanceNotRunning {
		return err
	}
	// Only the watcher knows whether the lease has run out.
	now, err := b.await(b.ctx, func(r *record) bool { return r.Ending || r.ends > before.ends })
	if now.Fault != nil {
		return now.Fault
	}
	return err
}
