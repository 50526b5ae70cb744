package recipes

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/base/retry"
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

// Expire is a leader's task. Its first round comes before the runners have connected, so
// a round that cannot read a fork is repeated sooner.
func (r *Reruns) Expire(ctx context.Context) {
	again := retry.Backoff{First: time.Second, Max: expireEvery}
	for failures := 0; ; {
		delay := expireEvery
		if !r.expireAll(ctx) {
			failures++
			delay = again.Delay(failures)
		}
		if !pause.For(ctx, delay) {
			return
		}
	}
}

// expireAll reports whether it could read every fork that is old enough.
func (r *Reruns) expireAll(ctx context.Context) bool {
	complete := true
	for _, child := range r.store.Read().Agents() {
		now := r.store.Now()
		age := now.Sub(child.GetCreated().AsTime())
		if !exists(child) || age < keepFork { // also longer than any start
			continue
		}
		reading, cancel := context.WithTimeout(ctx, readTimeout)
		e, unreadable := r.execution(reading, child.GetName(), nil, time.Now())
		cancel()
		if !outlived(age, e, unreadable, now) {
			complete = complete && unreadable == nil
		} else if err := r.purge(ctx, child.GetName()); err != nil && ctx.Err() == nil {
			r.logger.WarnContext(ctx, "fork of a rerun not deleted", "rerun", child.GetName(), "error", err)
		}
	}
	return complete
}

// outlived decides on a fork from the attempt to read its execution, which is nil if there is none.
func outlived(age time.Duration, e *skerryv1.Execution, unreadable error, now time.Time) bool {
	if unreadable != nil && !lost(unreadable) {
		return age > keepUnreadable
	}
	return e == nil || skerryv1.Terminal(e.GetState()) && now.Sub(e.GetTimes().GetEnded().AsTime()) > keepFork
}

// purge deletes a fork without an undo period, which also ends its command.
func (r *Reruns) purge(ctx context.Context, id string) error {
	if err := r.deleteFork(ctx, id); err != nil {
		return err
	}
	r.forget(id)
	return nil
}

func (r *Reruns) deleteFork(ctx context.Context, id string) error {
	now, view := r.store.Now(), r.store.Read()
	if !exists(view.Agent(id)) {
		return nil
	}
	d := &raftlogv1.Deletion{Id: ids.New(ids.Deletion, 0, now).String(), Kind: skerryv1.DeletesAgent, Target: id, Agents: []string{id},
		Due: timestamppb.New(now), RequestedBy: view.Agent(id).GetParent()}
	_, err := r.store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_ScheduleDeletion{ScheduleDeletion: d}})
	return err
}

func exists(fork *raftlogv1.Agent) bool {
	return fork.GetRerun() != nil && fork.GetDeletion() == ""
}
