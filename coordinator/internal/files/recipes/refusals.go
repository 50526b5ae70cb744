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

// storedRefusal returns nil unless a rerun was refused, and its parent's record still says why.
func (r *Reruns) storedRefusal(id string) (parent string, _ *raftlogv1.RefusedRerun) {
	view := r.store.Read()
	candidates := []*raftlogv1.Agent{view.Agent(view.Agent(id).GetParent())}
	if view.Agent(id) == nil {
		candidates = view.Agents()
	}
	for _, a := range candidates {
		for _, refused := range a.GetRefusedReruns() {
			if refused.GetId() == id {
				return a.GetName(), refused
			}
		}
	}
	return "", nil
}

func (r *Reruns) deleteIfRefused(ctx context.Context, id string) {
	if _, refused := r.storedRefusal(id); refused == nil {
		return
	}
	if err := r.purge(ctx, id); err != nil && ctx.Err() == nil {
		r.logger.WarnContext(ctx, "the fork of a refused rerun stays for a day", "rerun", id, "error", err)
	}
}

// remove deletes a rerun's fork, and the record of its refusal.
func (r *Reruns) remove(ctx context.Context, id string) error {
	err := r.purge(ctx, id)
	if parent, refused := r.storedRefusal(id); err == nil && refused != nil {
		_, err = r.store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_ForgetRerun{ForgetRerun: &raftlogv1.ForgetRerun{Parent: parent, Id: id}}})
	}
	return err
}

// refusalOf returns "" unless the command of a plain rerun certainly did not start. s is nil or has ended.
func (r *Reruns) refusalOf(id string, s *start) string {
	if s != nil && s.refused() {
		return sentence(s.err)
	}
	_, refused := r.storedRefusal(id)
	return refused.GetRefusal()
}
