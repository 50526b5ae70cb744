package instancestate

import (
	"cmp"
	"time"

	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

// Fault marks a live instance as hit by the cluster, and leaves it running. Cause is one of the cluster's.
// If the start then fails, that has the same cause.
type Fault struct{ Cause, Detail string }

func (e Fault) apply(t *transition) error {
	if !t.Live() {
		return nil
	}
	if !t.Hit() {
		t.do(Save)
	}
	t.mark(e.Cause, e.Detail)
	return nil
}

// Hit reports whether the latest run has a fault.
func (r *Record) Hit() bool {
	s := r.Status
	return s.Fault != nil && !s.Fault.Time.AsTime().Before(s.Started.AsTime())
}

// mark keeps the first fault of a run.
func (t *transition) mark(cause, detail string) {
	t.Run.Fault = cmp.Or(t.Run.Fault, cause)
	if !t.Hit() {
		t.Status.Fault = &skerryv1.InstanceFault{Cause: cause, Detail: detail, Time: t.after(0)}
	}
}

// attribute gives an instance that stopped with its main process the owner of that end. main may be nil.
func (t *transition) attribute(main *skerryv1.Verdict) {
	s := t.Status
	if owner, cause := ending.OfVerdict(main); s.EndCause == ending.Exited && main != nil {
		s.EndOwner, s.EndCause = owner, cause
		if owner == ending.Cluster {
			s.Detail = cmp.Or(main.Detail, s.Detail)
			t.mark(cause, s.Detail)
		}
	}
	if s.EndOwner == ending.Cluster && s.ExitCode != nil && *s.ExitCode == 0 {
		s.ExitCode = new(int32(supervisor.CodeLost))
	}
}

// StopCause returns why the latest run ends or has ended, or "" if that is not known.
func (r *Record) StopCause(now time.Time) string {
	switch {
	case !r.Live():
		return r.Status.EndCause
	case r.Run.End != nil:
		return r.Run.End.Cause
	case r.Run.Stop != nil:
		return string(r.Run.Stop.Cause)
	case r.Status.Expires != nil && !r.Status.Expires.AsTime().After(now):
		return ending.Timeout
	}
	return r.StoppedBy
}
