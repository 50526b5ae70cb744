package images

import (
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/proto/problem"
	backupv1 "skerry.internal/proto/skerry/backup/v1"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Backups implements backup.Kind for agents' named images.
type Backups struct{ Replicas *Replicas }

// Items implements backup.Kind.
func (b Backups) Items() (items []*backupv1.Item) {
	listed := map[ownedName]bool{}
	for _, n := range b.Replicas.Index.Names.All() {
		if image := (ownedName{n.GetAgent(), n.GetImageId()}); n.GetImageId() != "" && !listed[image] {
			listed[image] = true
			items = append(items, &backupv1.Item{Id: n.GetImageId(), Agent: n.GetAgent()})
		}
	}
	return items
}

// find returns an image's names, and a connected runner that has it or "".
func (b Backups) find(item *backupv1.Item) (names []Named, holder string) {
	for _, n := range b.Replicas.Index.Names.All() {
		if n.GetAgent() != item.GetAgent() || n.GetImageId() != item.GetId() {
			continue
		}
		names = append(names, n)
		if i := slices.IndexFunc(n.Holders, func(runner string) bool { return b.Replicas.Links.Get(runner) != nil }); i >= 0 {
			holder = n.Holders[i]
		}
	}
	return names, holder
}

// Offer implements backup.Kind.
func (b Backups) Offer(ctx context.Context, have *backupv1.Item) (*backupv1.Item, string, error) {
	names, holder := b.find(have)
	switch {
	case len(names) == 0:
		return nil, "", nil
	case holder == "" && have.GetTree() != "":
		return have, "", nil
	case holder == "":
		return nil, "", problem.New(connect.CodeUnavailable, problem.NoRunner, "start its runner or let that finish loading it, or delete the image",
			"no connected runner has all of image %.200q", names[0].GetName()).Retry()
	}
	listed, err := b.Replicas.Copier.finder.list(ctx, holder, &skerryv1.ListStoredImagesRequest{Agent: have.GetAgent(), Image: have.GetId()})
	if err != nil {
		return nil, "", err
	}
	if len(listed.GetImages()) == 0 || listed.GetImages()[0].GetTree() == "" {
		return nil, "", noImage(names[0].GetName())
	}
	return &backupv1.Item{Kind: have.GetKind(), Id: have.GetId(), Agent: have.GetAgent(), Tree: listed.GetImages()[0].GetTree()}, holder, nil
}

// Missing implements backup.Kind.
func (b Backups) Missing(_ context.Context, item *backupv1.Item) (bool, error) {
	names, holder := b.find(item)
	return len(names) > 0 && holder == "", nil
}

// Restore implements backup.Kind.
func (b Backups) Restore(ctx context.Context, req *backupv1.RestoreItemRequest, from *skerryv1.PullSource) (string, error) {
	r, item := b.Replicas, req.GetItem()
	names, _ := b.find(item)
	runner := r.Placer.Choose(&raftlogv1.Workspace{Agent: item.GetAgent()}, func(runner string) bool { return len(names) > 0 && r.Fits(names[0].ImageName, runner) })
	if runner == "" {
		return "", problem.New(connect.CodeFailedPrecondition, problem.NoRunner, "start or uncordon a runner that runs the image's architecture", "no runner can take it")
	}
	to, err := r.Copier.finder.Router.Reach(item.GetAgent(), runner, "")
	if err != nil {
		return "", err
	}
	pull := &skerryv1.CopyImageRequest{Agent: item.GetAgent(), Id: item.GetId(), Tree: item.GetTree(), Source: from}
	if _, err := routing.Forward(ctx, to, pull, to.Link.ImageCopies.CopyImage, routing.Reads); err != nil {
		return "", err
	}
	r.Index.Changed(ctx, to.Link)
	r.Forget(item.GetAgent())
	for _, n := range names {
		if err := r.Namer.Align(ctx, to, n.GetName(), ""); err != nil {
			return "", err
		}
	}
	return runner, nil
}
