package images

import (
	"context"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/base/records"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// deletionKind is that of the records of pending deletions.
const deletionKind = "image_deletion"

// deletion is a name that a runner must still drop. Without it, a replica on a runner that
// returns would bring a deleted image back.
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

// deletedNames returns a test for the names that have a pending deletion.
func deletedNames(store statestore.Store) func(*skerryv1.ImageName) bool {
	until := map[ownedName]time.Time{}
	for _, d := range pendingDeletions(store) {
		if key, given := keyOf(d.name), d.name.GetGiven().AsTime(); given.After(until[key]) {
			until[key] = given
		}
	}
	return func(n *skerryv1.ImageName) bool {
		return len(until) > 0 && !n.GetGiven().AsTime().After(until[keyOf(n)])
	}
}

// Delete calls remove, which deletes an agent's name or image on the reached runners. The other
// runners with a copy drop it when they are next connected. ref is empty if remove deletes no name of the agent.
func (r *Replicas) Delete(ctx context.Context, agent, ref string, reached []string, remove func() error) error {
	unlock, err := r.deleting.Lock(ctx, agent)
	if err != nil {
		return err
	}
	defer unlock()
	pending := r.missedCopies(ctx, agent, ref, reached)
	if err := remove(); err != nil {
		return err
	}
	for _, d := range pending {
		value, err := proto.Marshal(d.name)
		if err != nil {
			return err
		}
		err = d.put(context.WithoutCancel(ctx), r.Store, value)
		if err != nil && rpcerr.From(err).Reason == problem.LimitExceeded {
			r.Logger.WarnContext(ctx, "too many pending deletions; a runner that is down keeps its copy", "agent", agent, "image", ref)
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *Replicas) missedCopies(ctx context.Context, agent, ref string, reached []string) (pending []deletion) {
	missed := slices.DeleteFunc(r.Store.Read().Runners(), func(runner *raftlogv1.Runner) bool {
		return runner.GetVersion() == "" || slices.Contains(reached, runner.GetName())
	})
	if len(missed) == 0 || ref == "" {
		return nil
	}
	r.Index.ReadAll(ctx)
	name := normalized(ref)
	for _, n := range r.Index.Names.All() {
		if n.GetAgent() != agent || n.GetImageId() != ref && n.key.name != name {
			continue
		}
		for _, runner := range missed {
			// The last list of a runner that has disconnected can lack its newest copies.
			if r.Index.Names.has(runner.GetName(), n.key) || r.Links.Get(runner.GetName()) == nil {
				pending = append(pending, deletion{runner.GetNumber(), n.ImageName})
			}
		}
	}
	return pending
}

// complete drops the name on a runner, and then the record. l is nil for a runner that was removed.
func (r *Replicas) complete(ctx context.Context, d deletion, l *links.Link) error {
	if l != nil {
		if err := r.drop(ctx, l, d.name); err != nil {
			return err
		}
	}
	return d.put(ctx, r.Store, nil)
}

func (r *Replicas) drop(ctx context.Context, l *links.Link, n *skerryv1.ImageName) error {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	if _, err := l.InstanceMoves.DropImageName(ctx, connect.NewRequest(&skerryv1.DropImageNameRequest{Name: n})); err != nil {
		return err
	}
	r.Forget(n.GetAgent())
	return r.Index.Read(ctx, l)
}
