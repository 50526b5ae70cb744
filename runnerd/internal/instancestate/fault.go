package instancestate

import (
	"cmp"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Fault marks a live instance as hit by the cluster, and leaves it running. Cause is one of the cluster's.
// If the start then fails, that has the same cause.
type Fault struct{ Cause, Detail string }

func (e Fault) apply(t *transition) error {
	if !t.Live() {
		return nil
	}
	if t.Status.Fault == nil {
		t.do(Save)
	}
	t.mark(e.Cause, e.Detail)
	return nil
}

// mark keeps the first fault.
func (t *transition) mark(cause, detail string) {
	t.Run.Fault = cmp.Or(t.Run.Fault, cause)
	if t.Status.Fault == nil {
		t.Status.Fault = &skerryv1.InstanceFault{Cause: cause, Detail: detail, Time: t.after(0)}
	}
}
