package artifact

import (
	"context"
	"fmt"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/proto/problem"
	backupv1 "skerry.internal/proto/skerry/backup/v1"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Backups implements backup.Kind for versions of artifacts, which include skills and recipes.
type Backups struct{ Copies *Copies }

// Items implements backup.Kind.
func (b Backups) Items() (items []*backupv1.Item) {
	for _, v := range b.Copies.Store.Read().ArtifactVersions() {
		items = append(items, &backupv1.Item{Id: v.GetId(), Agent: v.GetAgent()})
	}
	return items
}

// Offer implements backup.Kind.
func (b Backups) Offer(ctx context.Context, have *backupv1.Item) (*backupv1.Item, string, error) {
	switch v := b.Copies.Store.Read().ArtifactVersion(have.GetId()); {
	case v == nil:
		return nil, "", nil
	case v.GetTree() == have.GetTree():
		return have, "", nil
	default:
		runner, err := b.holder(ctx, v)
		return &backupv1.Item{Kind: have.GetKind(), Id: v.GetId(), Agent: v.GetAgent(), Tree: v.GetTree()}, runner, err
	}
}

// holder asks the runners, because the records of a runner with a new disk are corrected only after it has connected.
func (b Backups) holder(ctx context.Context, v *raftlogv1.ArtifactVersion) (string, error) {
	source := &skerryv1.PullSource{}
	err := b.Copies.atCopies(ctx, v, func(at routing.Target) error { return b.Copies.offer(ctx, v, at, source) })
	return source.GetRunner(), err
}

// Missing implements backup.Kind.
func (b Backups) Missing(ctx context.Context, item *backupv1.Item) (bool, error) {
	v := b.Copies.Store.Read().ArtifactVersion(item.GetId())
	if v == nil {
		return false, nil
	}
	_, err := b.holder(ctx, v)
	return err != nil, ctx.Err()
}

// Restore implements backup.Kind.
func (b Backups) Restore(ctx context.Context, req *backupv1.RestoreItemRequest, from *skerryv1.PullSource) (string, error) {
	s := b.Copies
	v := s.Store.Read().ArtifactVersion(req.GetItem().GetId())
	durable := func(runner string) bool { return s.Store.Read().Pilot(runner) == nil }
	l := s.Links.Get(v.GetRunner())
	if l == nil || !durable(l.Name) {
		l = s.Links.Get(s.Placer.Choose(&raftlogv1.Workspace{Agent: v.GetAgent()}, durable))
	}
	if l == nil {
		return "", problem.New(connect.CodeFailedPrecondition, problem.NoRunner, "start or uncordon a runner", "no runner can take it")
	}
	if _, err := l.Artifacts.PullArtifact(ctx, connect.NewRequest(&skerryv1.PullArtifactRequest{VersionId: v.GetId(), Tree: v.GetTree(), Source: from})); err != nil {
		return "", fmt.Errorf("pull to %s: %w", l.Name, err)
	}
	// A comparison that began before the pull would record the version as gone.
	unlock, err := s.settling.Lock(ctx, l.Name)
	if err != nil {
		return "", err
	}
	defer unlock()
	return l.Name, s.commitCopies(ctx, &raftlogv1.UpdateArtifactCopies{Runner: l.Name, Held: []string{v.GetId()}})
}
