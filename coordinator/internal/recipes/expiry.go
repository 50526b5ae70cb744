package recipes

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/task"
	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// keepFork is how long a fork stays after its command has ended.
	keepFork = 24 * time.Hour
	// keepUnreadable is how long one stays whose runner does not respond.
	keepUnreadable = 30 * 24 * time.Hour
	expireEvery    = 10 * time.Minute
	readTimeout    = time.Minute
)

// Expire is a leader's task.
func (r *Reruns) Expire(ctx context.Context) {
	task.Every(ctx, expireEvery, func() {
		for _, child := range r.store.Read().Agents() {
			if child.GetRerun() == nil || child.GetDeletion() != "" || !r.expired(ctx, child) {
				continue
			}
			if err := r.purge(ctx, child.GetName()); err != nil && ctx.Err() == nil {
				r.logger.WarnContext(ctx, "fork of a rerun not deleted", "rerun", child.GetName(), "error", err)
			}
		}
	})
}

func (r *Reruns) expired(ctx context.Context, child *raftlogv1.Agent) bool {
	now := r.store.Now()
	age := now.Sub(child.GetCreated().AsTime())
	if age < keepFork { // also longer than any start
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	e, err := r.execution(ctx, child.GetName(), nil, time.Now())
	return outlived(age, e, err, now)
}

// outlived decides on a fork from the attempt to read its execution, which is nil if there is none.
func outlived(age time.Duration, e *skerryv1.Execution, unreadable error, now time.Time) bool {
	if unreadable != nil {
		return age > keepUnreadable
	}
	return e == nil || skerryv1.Terminal(e.GetState()) && now.Sub(e.GetTimes().GetEnded().AsTime()) > keepFork
}

// purge deletes a fork without an undo period, which also ends its command.
func (r *Reruns) purge(ctx context.Context, id string) error {
	now, view := r.store.Now(), r.store.Read()
	d := &raftlogv1.Deletion{Id: ids.New(ids.Deletion, 0, now).String(), Kind: skerryv1.DeletesAgent, Target: id, Agents: []string{id},
		Due: timestamppb.New(now), RequestedBy: view.Agent(id).GetParent()}
	if _, err := r.store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_ScheduleDeletion{ScheduleDeletion: d}}); err != nil {
		return err
	}
	r.forget(id)
	return nil
}
