package images

import (
	"context"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

const (
	namesPerCommand = 500
	// maxGuards limits the records of deleted names and pulled tags, which only guard against the runners' older copies.
	maxGuards = 100_000
	// expireEvery is the time between searches for guards that are no longer needed.
	expireEvery = time.Minute
)

// Run is a leader's task. It imports the names that only runners have, and repairs the runners' copies.
func (n *Namer) Run(ctx context.Context) {
	calls := &task.Pool{Size: links.MaxConcurrent, Retry: time.Second, MaxRetry: time.Minute}
	defer calls.Wait()
	expired := time.Now()
	task.Every(ctx, time.Second, func() {
		n.completeDeletions(ctx, calls)
		err := n.sweep(ctx, calls)
		if err == nil && time.Since(expired) >= expireEvery {
			expired, err = time.Now(), n.expire(ctx)
		}
		if err != nil && ctx.Err() == nil {
			n.Logger.WarnContext(ctx, "image names not recorded", "error", err)
		}
	})
}

func (n *Namer) sweep(ctx context.Context, calls *task.Pool) error {
	index := n.Finder.Index
	imports := n.Store.Read().RecordsImageNames() && index.Complete()
	var unrecorded []*raftlogv1.ImageName
	for _, named := range index.Names.All() {
		if imports && named.unrecorded != nil {
			unrecorded = append(unrecorded, named.unrecorded)
		}
		for _, runner := range n.toRepair(named) {
			to, err := n.Finder.Router.Reach(named.GetAgent(), runner, "")
			if err == nil && !n.isGiving(named.GetAgent(), runner) {
				calls.Go(runner+" "+named.GetAgent()+" "+named.key.name, func() error { return n.align(ctx, to, named.key) })
			}
		}
	}
	for batch := range slices.Chunk(unrecorded, namesPerCommand) {
		if err := n.change(ctx, &raftlogv1.ChangeImageNames{Imported: batch}); err != nil {
			return err
		}
	}
	return nil
}

// RepairAfterCopy restores the names that a copied image has taken from the receiver's images. A copy brings all
// the names that it had on its source, and an outdated one wins if the source's clock is ahead. The sweep repairs what is left.
func (n *Namer) RepairAfterCopy(ctx context.Context, to routing.Target, id string) {
	index, agent, runner := n.Finder.Index, to.Workspace.GetAgent(), to.Link.Name
	for _, key := range index.Names.keptAs(runner, agent, id) {
		meant := index.resolve(key.agent, key.name).GetImageId()
		if meant == "" || meant == id || n.isGiving(agent, runner) {
			continue
		}
		if holds := in(index.Locate(agent, meant, Responses{}, runner).Holders); !holds(runner) {
			continue
		}
		if err := n.align(ctx, to, key); err != nil {
			n.Logger.InfoContext(ctx, "image name not restored after a copy", "runner", runner, "image", meant, "error", err)
		}
	}
}

// toRepair returns the runners that still have a deleted name, or one that has the image of a name that no runner keeps.
func (n *Namer) toRepair(named Named) []string {
	if named.GetImageId() == "" {
		return named.outdated
	}
	if len(named.Holders) > 0 {
		return nil
	}
	if whole, _ := n.Finder.Index.copiesOf(named.GetAgent(), named.GetImageId()); whole != "" {
		return []string{whole}
	}
	return nil
}

// expire removes a guard when no runner has an older copy, and no copy that is in flight can bring one.
func (n *Namer) expire(ctx context.Context) error {
	index := n.Finder.Index
	guards := slices.DeleteFunc(n.Store.Read().ImageNames(), func(r *raftlogv1.ImageName) bool { return r.GetAgent() != "" && r.GetImageId() != "" })
	slices.SortFunc(guards, func(a, b *raftlogv1.ImageName) int { return a.GetChanged().AsTime().Compare(b.GetChanged().AsTime()) })
	excess := max(0, len(guards)-maxGuards)
	if excess > 0 {
		n.Logger.WarnContext(ctx, "too many deleted image names; a runner that is down keeps its copies of the oldest", "names", excess)
	}
	expired := slices.Clone(guards[:excess])
	allKnown := index.Complete() && len(index.absent()) == 0
	for _, r := range guards[excess:] {
		if !allKnown || n.Store.Now().Sub(r.GetChanged().AsTime()) < copyTimeout {
			break
		}
		if !index.hasOther(r) {
			expired = append(expired, r)
		}
	}
	for batch := range slices.Chunk(expired, namesPerCommand) {
		if err := n.change(ctx, &raftlogv1.ChangeImageNames{Expired: batch}); err != nil {
			return err
		}
	}
	return nil
}

// lost returns an agent's names whose image no runner has.
func (n *Namer) lost(agent string) (names []*raftlogv1.ImageName) {
	index := n.Finder.Index
	for _, named := range index.Names.All() {
		id := named.GetImageId()
		if named.GetAgent() != agent || id == "" || len(named.Holders) > 0 || !index.Complete() {
			continue
		}
		if _, copies := index.copiesOf(agent, id); copies == 0 && index.absentHolder(agent, id) == "" {
			names = append(names, &raftlogv1.ImageName{Agent: agent, Name: named.key.name, ImageId: id})
		}
	}
	return names
}
