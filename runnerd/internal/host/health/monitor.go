// Package health tracks whether a runner can start commands, and whether its disk works.
//
// A slow disk is not a failed one. A probe counts as hung only while the block device completes no write at all.
package health

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// minInterval limits the probes that failing commands can cause.
	minInterval = time.Second
	// retryInterval is how soon a repaired host is noticed.
	retryInterval = 5 * time.Second
)

// Monitor probes the host after a launch fails, and until a probe succeeds. The
// probe decides, so an agent cannot disable a runner by breaking its own launches.
type Monitor struct {
	probe   func(context.Context) error
	log     *slog.Logger
	wake    chan struct{}
	failing atomic.Bool

	// probing is held during a probe. began is the start of the latest.
	probing sync.Mutex
	began   time.Time
}

// New returns a monitor that considers the host healthy.
func New(probe func(context.Context) error, log *slog.Logger) *Monitor {
	return &Monitor{probe: probe, log: log, wake: make(chan struct{}, 1)}
}

// Suspect requests a probe. It does not block.
func (m *Monitor) Suspect() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// Failing reports whether the last probe failed.
func (m *Monitor) Failing() bool { return m.failing.Load() }

// Run probes on request until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.wake:
		}
		pause := minInterval
		if !m.check(ctx) {
			pause = retryInterval
			m.Suspect()
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// Fails is Failing after a new probe, which concurrent callers share.
func (m *Monitor) Fails(ctx context.Context) bool {
	if !m.Failing() && !m.check(ctx) {
		m.Suspect()
	}
	return m.Failing()
}

func (m *Monitor) check(ctx context.Context) (healthy bool) {
	asked := time.Now()
	m.probing.Lock()
	defer m.probing.Unlock()
	if m.began.After(asked) {
		return !m.Failing()
	}
	m.began = time.Now()
	err := m.probe(ctx)
	switch failing := err != nil; {
	case ctx.Err() != nil || m.failing.Swap(failing) == failing:
	case failing:
		m.log.Error("cannot start commands; this runner gets no new agents", "err", err)
	default:
		m.log.Info("commands start again")
	}
	return err == nil
}
