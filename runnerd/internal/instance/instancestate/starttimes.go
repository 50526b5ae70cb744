package instancestate

import (
	"time"

	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// stopwatch divides the duration of a start.
type stopwatch struct {
	// since is zero in a run that an earlier daemon started.
	since                     time.Time
	queue, pull, unpack, boot time.Duration
}

// lap adds the time since the last lap to one of the run's parts.
func (t *transition) lap(part *time.Duration) {
	if w := &t.Run.watch; !w.since.IsZero() {
		*part += t.now.Sub(w.since)
		w.since = t.now
	}
}

// recordStartTimes keeps those of the first start.
func (t *transition) recordStartTimes() {
	w, ms := &t.Run.watch, instancerecord.Milliseconds
	t.lap(&w.boot)
	if t.Status.StartTimes == nil && !w.since.IsZero() {
		t.Status.StartTimes = &skerryv1.StartTimes{QueueMs: ms(w.queue), PullMs: ms(w.pull - w.unpack), UnpackMs: ms(w.unpack), BootMs: ms(w.boot)}
	}
}

// PullBegan is valid until Planned. A coordinator may have supplied the image before it sent the start.
func (r *Record) PullBegan() time.Time { return r.Run.watch.since.Add(-r.Run.watch.pull) }
