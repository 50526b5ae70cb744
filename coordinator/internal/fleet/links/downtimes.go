package links

import (
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// commitSlack covers the time in which a command is stamped or committed, but not yet applied by its leader.
	commitSlack = 2 * time.Second
	// maxSkew is how far the coordinators' clocks may differ. Certificates tolerate the same.
	maxSkew = 5 * time.Minute
)

// DownTimes knows since when each runner has been recorded as down.
//
// A record's timestamp comes from the clock of the leader of that time. DownTimes therefore also notes on the
// monotonic clock when this process applied the change, and uses the timestamp only if it cannot have seen that.
type DownTimes struct {
	clock func() time.Time
	// began is when this process started on the monotonic clock, and beganOnClock what clock said then.
	began, beganOnClock time.Time

	mu      sync.Mutex
	applied map[string]appliedChange
}

// appliedChange is a runner's latest change of state.
type appliedChange struct {
	// stamp identifies the change, because a snapshot replaces records without a call of Changed.
	stamp time.Time
	at    time.Time
}

// NewDownTimes takes the clock that stamps this coordinator's commands.
func NewDownTimes(clock func() time.Time) *DownTimes {
	return &DownTimes{clock: clock, began: time.Now(), beganOnClock: clock(), applied: map[string]appliedChange{}}
}

// Changed is a state.RunnerWatcher.
func (d *DownTimes) Changed(_ *timestamppb.Timestamp, old, now *raftlogv1.Runner) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case now == nil:
		delete(d.applied, old.GetName())
	case old.GetState() != now.GetState():
		d.applied[now.GetName()] = appliedChange{stamp: now.GetChanged().AsTime(), at: time.Now()}
	}
}

// DownSince reports whether a runner has certainly been recorded as down from t until now. t is a reading of the monotonic clock.
func (d *DownTimes) DownSince(view state.Reader, runner string, t time.Time) bool {
	r := view.Runner(runner)
	if r.GetState() != skerryv1.RunnerDown {
		return false
	}
	t = t.Add(-commitSlack)
	stamp := r.GetChanged().AsTime()
	d.mu.Lock()
	change := d.applied[runner]
	d.mu.Unlock()
	if d.began.Before(t) && change.stamp.Equal(stamp) {
		return change.at.Before(t)
	}
	// If the clock has been set since this process started, one of these two is still right.
	downFor := min(d.clock().Sub(stamp), d.beganOnClock.Sub(stamp)+time.Since(d.began))
	if len(view.Members()) > 1 {
		downFor -= maxSkew
	}
	return downFor > time.Since(t)
}
