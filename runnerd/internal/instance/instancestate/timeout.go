package instancestate

import (
	"time"

	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// TimeoutPassed is the detail of an instance that stopped at its timeout.
const TimeoutPassed = "its timeout passed"

const (
	// pauseMargin is how long the daemon has to pause an instance before its supervisor stops it.
	pauseMargin = time.Hour
	// These are the delays before Tick repeats an effect.
	retryHold, retryRemoval = 5 * time.Second, time.Minute
)

// Margin is what the supervisor's deadline adds to the instance's.
func (r *Record) Margin() time.Duration {
	if r.Status.Spec.OnTimeout == skerryv1.OnTimeoutPause {
		return pauseMargin
	}
	return 0
}

// Renew sets the supervisor's deadline to Timeout from now.
type Renew struct{ Timeout time.Duration }

func (e Renew) apply(t *transition) error {
	if t.renewsWhileStopped() {
		return nil
	}
	t.Run.Renewal = e.Timeout + t.Margin()
	t.do(SetDeadline)
	if t.Continues() && t.Status.MainExecution != "" { // a main process may wait for devices
		return nil
	}
	return t.CheckActive()
}

// Renewed reports that the supervisor has the new deadline.
type Renewed struct{ Timeout time.Duration }

func (e Renewed) apply(t *transition) error {
	if t.Live() || t.renewsWhileStopped() {
		t.Status.Expires = t.after(e.Timeout)
		t.do(Save)
	}
	return nil
}

// renewsWhileStopped reports whether the instance is stopped, and a renewal postpones its deletion.
func (r *Record) renewsWhileStopped() bool {
	return r.Status.Spec.TimeoutWhileStopped && r.Is(skerryv1.InstanceStopped) && !r.Deleting
}

// Due reports whether a Tick would do anything.
func (r *Record) Due(now time.Time) bool {
	expired := r.Status.Expires != nil && r.Status.Expires.AsTime().Before(now)
	switch {
	case !r.retryAt.Before(now):
		return false
	case r.Live():
		return expired && r.Continues() && r.Status.Spec.OnTimeout == skerryv1.OnTimeoutPause
	}
	return expired || r.Deleting
}

// Tick acts on the deadlines that the supervisor leaves to the daemon, and continues a removal that failed.
type Tick struct{}

func (Tick) apply(t *transition) error {
	switch {
	case !t.Due(t.now):
	case !t.Live():
		t.remove()
	case t.Is(skerryv1.InstanceRunning):
		t.retryAt = t.now.Add(retryHold)
		t.do(Hold)
	default:
		return Stop{Cause: ending.Timeout, Reason: TimeoutPassed}.apply(t)
	}
	return nil
}

func (t *transition) remove() {
	t.Deleting = true
	t.retryAt = t.now.Add(retryRemoval)
	t.do(Remove)
}
