package pools

import (
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/telemetry/waitreason"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Executions serves calls on held executions. It implements routing.HeldExecutions.
type Executions struct {
	store statestore.Store
	links links.Directory
	queue *queue
	fleet *fleet
}

// Locate implements routing.HeldExecutions.
func (r *Executions) Locate(ctx context.Context, storage, id string) (runner string) {
	if _, err := r.queue.open(ctx, storage); err != nil && r.queue.find(id) == nil {
		return storage // the call fails as for any runner that is down
	}
	ctx, cancel := context.WithTimeout(ctx, links.CurrentTimeout)
	defer cancel()
	r.queue.mu.await(ctx, func() bool {
		e := r.queue.entries[id]
		if runner = storage; e == nil {
			return true
		}
		if e.phase > changing && r.store.Read().Runner(e.pilot) != nil {
			runner = e.pilot
		}
		return e.phase != changing && (e.phase != unverified || r.links.Get(e.pilot) == nil)
	})
	return runner
}

// Await implements routing.HeldExecutions.
func (r *Executions) Await(ctx context.Context, id string) {
	r.queue.mu.await(ctx, func() bool { return r.queue.entries[id] == nil || r.queue.entries[id].phase > changing })
}

// Cancel implements routing.HeldExecutions.
func (r *Executions) Cancel(ctx context.Context, agent, id, reason string) error {
	if len(reason) > 1000 {
		return problem.Limit("reason", "1000 bytes", "use a shorter reason")
	}
	if e := r.queue.find(id); e != nil && e.GetAgent() == agent {
		_, err := r.queue.cancelUnsent(ctx, e, reason)
		return err
	}
	return nil
}

// CancelAgents cancels what agents have waiting on the allowed storage runners, and
// returns those that it could not reach.
func (r *Executions) CancelAgents(ctx context.Context, agents []string, allows func(runner string) bool, reason string) (cancelled uint32, unreachable []string) {
	for _, agent := range agents {
		home := r.store.Read().Pooled(agent).GetHome()
		if home == "" || !allows(home) {
			continue
		}
		_, err := r.queue.open(ctx, home)
		r.queue.mu.Lock()
		own := slices.DeleteFunc(r.queue.sorted(), func(e *entry) bool { return e.GetAgent() != agent })
		r.queue.mu.Unlock()
		for _, e := range slices.Backward(own) { // or the next one could start
			if err == nil {
				var done bool
				done, err = r.queue.cancelUnsent(ctx, e, reason)
				cancelled += count(done)
			}
		}
		if err != nil {
			unreachable = append(unreachable, home)
		}
	}
	return cancelled, unreachable
}

// Describe implements routing.HeldExecutions.
func (r *Executions) Describe(x *skerryv1.Execution) bool {
	r.queue.mu.Lock()
	defer r.queue.mu.Unlock()
	e := r.queue.entries[x.GetId()]
	if e != nil && !skerryv1.Terminal(x.GetState()) {
		x.WaitingFor = r.fleet.waitingFor(e).text
	}
	return e != nil && e.phase > changing
}

// Finished frees the capacity of an execution whose end a caller has seen, so that
// the agent's next command does not overtake others.
func (r *Executions) Finished(id string) {
	if e := r.queue.find(id); e != nil {
		r.queue.mu.update(func() { e.finished = true })
	}
}

// Waiting implements routing.HeldExecutions.
func (r *Executions) Waiting() (all []*skerryv1.Execution) {
	r.queue.mu.Lock()
	defer r.queue.mu.Unlock()
	for _, e := range r.queue.entries {
		if id, err := ids.Parse(ids.Execution, e.GetId()); err == nil && e.phase <= changing {
			all = append(all, &skerryv1.Execution{Id: e.GetId(), Agent: e.GetAgent(), Runner: e.storage, Workspace: e.GetWorkspace(),
				State: skerryv1.StateQueued, Times: &skerryv1.Times{Accepted: timestamppb.New(id.Time())}, WaitingFor: r.fleet.waitingFor(e).text})
		}
	}
	return all
}

// WaitReasons returns a reason for each execution that Waiting lists.
func (r *Executions) WaitReasons() (reasons []waitreason.Reason) {
	r.queue.mu.Lock()
	defer r.queue.mu.Unlock()
	if !r.fleet.leading {
		return nil
	}
	for _, e := range r.queue.entries {
		if e.phase <= changing {
			reasons = append(reasons, r.fleet.waitingFor(e).reason)
		}
	}
	return reasons
}
