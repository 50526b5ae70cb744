package images

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/base/records"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// deletionKind is that of the records of pending deletions.
const deletionKind = "image_deletion"

// deletion is a name that a runner must still drop. It replaces the record of a deleted name while a
// coordinator of Skerry 0.6 or older is a member.
type deletion struct {
	runner uint32
	name   *skerryv1.ImageName
}

func (d deletion) key() string {
	return fmt.Sprintf("%d %s %d %s", d.runner, d.name.GetAgent(), d.name.GetGiven().AsTime().UnixNano(), d.name.GetName())
}

// put stores the record, or removes it if value is empty.
func (d deletion) put(ctx context.Context, store statestore.Store, value []byte) error {
	record := &raftlogv1.Record{Scope: records.Cluster, Kind: deletionKind, Name: d.key(), Value: value}
	_, err := store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_PutRecord{PutRecord: &raftlogv1.PutRecord{Record: record}}})
	return err
}

func pendingDeletions(store statestore.Store) (all []deletion) {
	for _, r := range store.Read().Records(records.Cluster, deletionKind, "", timestamppb.New(store.Now())) {
		d := deletion{name: &skerryv1.ImageName{}}
		if _, err := fmt.Sscan(r.GetName(), &d.runner); err == nil && proto.Unmarshal(r.GetValue(), d.name) == nil {
			all = append(all, d)
		}
	}
	return all
}

// deletedNames returns a test for the names that have a pending deletion. It reads the state at its first use.
func deletedNames(store statestore.Store) func(*skerryv1.ImageName) bool {
	deletedUntil := sync.OnceValue(func() map[ownedName]time.Time {
		until := map[ownedName]time.Time{}
		for _, d := range pendingDeletions(store) {
			until[keyOf(d.name)] = later(until[keyOf(d.name)], d.name.GetGiven().AsTime())
		}
		return until
	})
	return func(n *skerryv1.ImageName) bool {
		until := deletedUntil()
		return len(until) > 0 && !n.GetGiven().AsTime().After(until[keyOf(n)])
	}
}

// deferDeletion makes each runner that is not connected drop a name when it returns.
func (n *Namer) deferDeletion(ctx context.Context, r *raftlogv1.ImageName) error {
	defer n.Finder.Index.Names.recordsChanged()
	name := &skerryv1.ImageName{Agent: r.GetAgent(), Name: r.GetName(), ImageId: r.GetImageId(), Given: r.GetChanged()}
	value, err := proto.Marshal(name)
	if err != nil {
		return err
	}
	for _, runner := range n.Finder.Index.absent() {
		err := deletion{n.Store.Read().Runner(runner).GetNumber(), name}.put(context.WithoutCancel(ctx), n.Store, value)
		if err != nil && rpcerr.From(err).Reason == problem.LimitExceeded {
			n.Logger.WarnContext(ctx, "too many pending deletions; a runner that is down keeps its copy", "agent", r.GetAgent(), "image", r.GetName())
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// completeDeletions drops each name on its runner, unless that was removed, and then the record.
func (n *Namer) completeDeletions(ctx context.Context, calls *task.Pool) {
	for _, d := range pendingDeletions(n.Store) {
		runner := n.Store.Read().RunnerByNumber(d.runner)
		l := n.Finder.Links.Get(runner.GetName())
		if runner != nil && (l == nil || !l.MovesInstances()) {
			continue
		}
		calls.Go(d.key(), func() error {
			if l != nil {
				if err := n.dropName(ctx, l, d.name); err != nil {
					return err
				}
			}
			return d.put(ctx, n.Store, nil)
		})
	}
}
