package diskuse

import (
	"context"
	"log/slog"
	"time"

	"skerry.internal/runnerd/upkeep"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/diskquota"
)

const (
	brakeEvery = 250 * time.Millisecond
	// The brake counts directories from brakeLead before it may have to act, and acts
	// only on an agent that would fill the disk within brakeHorizon.
	brakeLead, brakeHorizon = 10 * time.Second, time.Minute
)

// Brake cancels the executions of an agent that is about to fill the disk.
type Brake struct {
	Space Space
	// Workspaces lists those that executions can write to.
	Workspaces func() []*workspace.Workspace
	Cancel     func(agent, reason string)
	Log        *slog.Logger
}

// sample is the state of the disk at one time.
type sample struct {
	at     time.Time
	limits []upkeep.Limit
	sizes  map[*workspace.Workspace]diskquota.Count // of running workspaces; nil while there is no danger
}

// Run watches the disk until ctx ends.
func (b Brake) Run(ctx context.Context) {
	for last := (sample{}); ; {
		pause := brakeEvery
		if last.sizes == nil {
			pause = time.Second
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		last = b.look(ctx, last)
	}
}

func (b Brake) look(ctx context.Context, last sample) sample {
	now := sample{at: time.Now()}
	now.limits, _ = b.Space.Limits(ctx) // admission reports this error
	for i, l := range now.limits {
		if l.Store || len(last.limits) != len(now.limits) {
			continue
		}
		free, fall, elapsed := l.Left+l.Reserve, last.limits[i].Left-l.Left, now.at.Sub(last.at)
		within := func(amount int64, d time.Duration) int64 {
			return int64(float64(amount) * d.Seconds() / elapsed.Seconds())
		}
		if free-within(fall, brakeLead) >= l.Reserve/2 || within(fall, brakeHorizon) <= free {
			continue
		}
		now.count(b.Workspaces())
		if agent, grown := now.fastest(last, l); free < l.Reserve && free-within(fall, time.Second) < l.Reserve/2 && 2*grown >= fall && b.stillFalling(ctx, i) {
			b.Log.Warn("executions cancelled: they were filling the disk", "agent", agent, "limit", l.Text)
			b.Cancel(agent, "the agent's commands were about to fill the runner's disk; delete files, or use another runner")
		}
	}
	return now
}

func (s *sample) count(workspaces []*workspace.Workspace) {
	if s.sizes != nil {
		return
	}
	s.sizes = map[*workspace.Workspace]diskquota.Count{}
	for _, w := range workspaces {
		if len(w.Running.IDs()) > 0 {
			s.sizes[w] = countWorkspace(w)
		}
	}
}

// fastest returns the agent whose directory grew most since an earlier sample.
func (s *sample) fastest(last sample, l upkeep.Limit) (agent string, most int64) {
	for w, now := range s.sizes {
		before, known := last.sizes[w]
		grown := now.Bytes - before.Bytes
		if l.Counts {
			grown = now.Entries - before.Entries
		}
		if known && grown > most {
			agent, most = w.Agent, grown
		}
	}
	return agent, most
}

// stillFalling spares a writer that has stopped, because cancelling it frees nothing.
func (b Brake) stillFalling(ctx context.Context, limit int) bool {
	before, err := b.Space.Limits(ctx)
	select {
	case <-ctx.Done():
		return false
	case <-time.After(brakeEvery):
	}
	after, later := b.Space.Limits(ctx)
	return err == nil && later == nil && after[limit].Left < before[limit].Left
}
