package pools

import (
	"context"
	"log/slog"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/wants"
	"skerry.internal/internal/telemetry/waitreason"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Executions serves calls on held executions. It implements routing.HeldExecutions.
type Executions struct {
	store   statestore.Store
	links   links.Directory
	queue   *queue
	fleet   *fleet
	visitor *visitor
	seen    completions
	logger  *slog.Logger
}

// Has implements routing.HeldExecutions.
func (r *Executions) Has(ctx context.Context, runner, id string) bool {
	if r.queue.holds(runner) {
		_, _ = r.queue.open(ctx, runner) // the call on the execution fails too
	}
	return r.queue.find(id) != nil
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
func (r *Executions) Cancel(ctx context.Context, agent, id, cause, reason string) error {
	if len(reason) > 1000 {
		return problem.Limit("reason", "1000 bytes", "use a shorter reason")
	}
	if e := r.queue.find(id); e != nil && e.GetAgent() == agent {
		_, err := r.queue.cancelUnsent(ctx, e, cause, reason)
		return err
	}
	return nil
}

// CancelAgents cancels what agents have waiting on the allowed runners, and returns
// the storage runners that it could not reach.
func (r *Executions) CancelAgents(ctx context.Context, agents []string, allows func(runner string) bool, reason string) (cancelled uint32, unreachable []string) {
	for _, agent := range agents {
		view := r.store.Read()
		for _, ws := range view.WorkspacesOfAgent(agent) {
			home := journalOf(view, ws)
			if !allows(home) || !view.PoolRunner(home) && !r.queue.holds(home) {
				continue
			}
			n, err := r.cancel(ctx, home, func(e *entry) bool { return e.GetWorkspace() == ws.GetId() }, ending.Requested, reason)
			if cancelled += n; err != nil && view.PoolRunner(home) {
				unreachable = append(unreachable, home)
			}
		}
	}
	return cancelled, unreachable
}

// cancel ends the executions that match and still wait, once those of a runner are known.
func (r *Executions) cancel(ctx context.Context, runner string, match func(*entry) bool, cause, reason string) (cancelled uint32, err error) {
	if _, err := r.queue.open(ctx, runner); err != nil {
		return 0, err
	}
	r.queue.mu.Lock()
	own := slices.DeleteFunc(r.queue.sorted(), func(e *entry) bool { return !match(e) })
	r.queue.mu.Unlock()
	for _, e := range slices.Backward(own) { // or the next one could start
		done, err := r.queue.cancelUnsent(ctx, e, cause, reason)
		if cancelled += count(done); err != nil {
			return cancelled, err
		}
	}
	return cancelled, nil
}

// Describe implements routing.HeldExecutions.
func (r *Executions) Describe(x *skerryv1.Execution) bool {
	r.queue.mu.Lock()
	defer r.queue.mu.Unlock()
	e := r.queue.entries[x.GetId()]
	if e == nil {
		return false
	}
	// An admin's outline has no epoch, so only its runner shows that it is not the home's placeholder.
	if x.GetRunner() == e.pilot && e.pilot != e.storage && e.phase > changing {
		return false
	}
	if x.GetState() == skerryv1.StateQueued {
		r.describe(e, x)
	}
	return e.phase > changing
}

// describe needs mu.
func (r *Executions) describe(e *entry, x *skerryv1.Execution) {
	x.WaitingFor, x.WaitPosition = r.fleet.waitingFor(e).text, uint32(e.position)
	x.Wants = wants.Of(e.GetNpus(), e.GetNodes(), e.GetCpus(), e.GetMemory())
	if x.Command != nil {
		x.Command.Concurrent = e.GetConcurrent()
	}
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
			x := &skerryv1.Execution{Id: e.GetId(), Agent: e.GetAgent(), Runner: e.storage, Workspace: e.GetWorkspace(),
				State: skerryv1.StateQueued, Times: &skerryv1.Times{Accepted: timestamppb.New(id.Time())}}
			r.describe(e, x)
			all = append(all, x)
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
