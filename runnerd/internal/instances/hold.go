package instances

import (
	"context"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/supervised"
)

const (
	timeoutPassed = "its timeout passed"
	// pauseMargin is how long the daemon has to pause an instance before its supervisor stops it.
	pauseMargin = time.Hour
)

// margin is what the supervisor's deadline adds to the instance's.
func (x *Instance) margin() time.Duration {
	if x.Status().Spec.OnTimeout == skerryv1.OnTimeoutPause {
		return pauseMargin
	}
	return 0
}

// Hold pauses the instance for as long as the runner allows.
func (x *Instance) Hold(ctx context.Context) error {
	if err := x.Pause(ctx); err != nil {
		return err
	}
	return x.Renew(ctx, x.m.cfg.Limits().Hold)
}

// pauseExpired acts on the timeouts that the supervisors leave to the daemon.
func (m *Manager) pauseExpired() {
	now := time.Now()
	for _, x := range m.where(func(x *Instance) bool {
		s := x.status
		return s.Spec.OnTimeout == skerryv1.OnTimeoutPause && x.run != nil && !x.run.stopping() && s.Expires != nil && s.Expires.AsTime().Before(now) &&
			len(x.busy) == 0 && x.retryAt.Before(now)
	}) {
		x.update(func() { x.retryAt = now.Add(5 * watchEvery) })
		m.wg.Go(func() {
			// A command with devices prevents a pause, and must not keep them past the timeout.
			if x.Status().State != skerryv1.InstanceRunning || x.Hold(m.ctx) != nil && m.ctx.Err() == nil {
				x.requestStop(supervised.Stop{Cause: causeTimeout, Reason: timeoutPassed})
			}
		})
	}
}
