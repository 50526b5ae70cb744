package recipes

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/internal/api/action"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// maxRefusals limits the refused reruns that the leader can still explain.
const maxRefusals = 1000

// capacityFields are the options that the recipe fixes, and that another runner may satisfy.
var capacityFields = []string{"options.npu", "options.npuKind", "options.cpus", "options.memory", "options.shm"}

// forCaller replaces remedies that nobody can follow: to change the recipe, or to clean up its fork.
func forCaller(e *problem.Error, id, runner string) *problem.Error {
	switch {
	case slices.Contains(capacityFields, e.Field):
		e.Field, e.Message = "runner", fmt.Sprintf("the recipe cannot run on %q: %s", runner, e.Message)
		return e.Suggest("choose another runner (%s)", action.ListRunners)
	case e.Reason == problem.LimitExceeded && strings.Contains(e.Message, id):
		return e.Suggest("free some space, or choose another runner (%s)", action.ListRunners)
	}
	return e
}

// abandon deletes the fork of a refused start. The start stays, for a caller that did not wait.
func (r *Reruns) abandon(ctx context.Context, s *start) {
	fork := r.store.Read().Agent(s.id)
	r.mu.Lock()
	s.fork, r.refusals = fork, append(r.refusals, s.id)
	if len(r.refusals) > maxRefusals {
		delete(r.starts, r.refusals[0])
		r.refusals = r.refusals[1:]
	}
	r.mu.Unlock()
	if err := r.deleteFork(ctx, s.id); err != nil && ctx.Err() == nil {
		r.logger.WarnContext(ctx, "the fork of a refused rerun stays for a day", "rerun", s.id, "error", err)
	}
}

// abandoned returns the last record of a fork that abandon deleted, or nil.
func (r *Reruns) abandoned(id string) *raftlogv1.Agent {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.starts[id]; s != nil {
		return s.fork
	}
	return nil
}
