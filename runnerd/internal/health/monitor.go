// Package health tracks whether a runner can start commands.
package health

import (
	"context"
	"log/slog"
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

func (m *Monitor) check(ctx context.Context) (healthy bool) {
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
