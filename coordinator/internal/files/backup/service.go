package backup

import (
	"context"
	"maps"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/proto/problem"
	backupv1 "skerry.internal/proto/skerry/backup/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const itemsPerMessage = 1000

// Kind backs up and restores one kind of item.
type Kind interface {
	// Items returns their ids and agents.
	Items() []*backupv1.Item
	// Offer returns an item's current content, and a connected runner that has it. The item is nil if it has been deleted.
	// If have is current, Offer may return it without a runner.
	Offer(ctx context.Context, have *backupv1.Item) (item *backupv1.Item, runner string, err error)
	// Missing reports whether the item exists, and no connected runner has it.
	Missing(ctx context.Context, item *backupv1.Item) (bool, error)
	// Restore has a runner pull a missing item, and returns that runner.
	Restore(ctx context.Context, req *backupv1.RestoreItemRequest, from *skerryv1.PullSource) (runner string, err error)
}

type grants interface {
	SignGrant(root, source, audience string) (string, error)
}

// Service implements skerry.backup.v1.BackupService.
type Service struct {
	Store  statestore.Store
	Links  links.Directory
	Grants grants
	// Kinds is keyed by Item.kind.
	Kinds    map[string]Kind
	Supplies Supplies
}

// ListItems implements BackupServiceHandler.
func (s *Service) ListItems(_ context.Context, _ *connect.Request[backupv1.ListItemsRequest], out *connect.ServerStream[backupv1.ListItemsResponse]) error {
	view := s.Store.Read()
	if err := out.Send(&backupv1.ListItemsResponse{ClusterIds: append([]string{view.Cluster().GetClusterId()}, view.FormerClusters()...)}); err != nil {
		return err
	}
	for _, kind := range slices.Sorted(maps.Keys(s.Kinds)) {
		for items := range slices.Chunk(s.Kinds[kind].Items(), itemsPerMessage) {
			for _, item := range items {
				item.Kind = kind
			}
			if err := out.Send(&backupv1.ListItemsResponse{Items: items}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Service) kindOf(item *backupv1.Item) (Kind, error) {
	if kind := s.Kinds[item.GetKind()]; kind != nil {
		return kind, nil
	}
	return nil, problem.Invalid("item.kind", "send an item from ListItems", "%.64q is unknown", item.GetKind())
}

// OfferItem implements BackupServiceHandler.
func (s *Service) OfferItem(ctx context.Context, req *connect.Request[backupv1.OfferItemRequest]) (*connect.Response[backupv1.OfferItemResponse], error) {
	kind, err := s.kindOf(req.Msg.GetItem())
	if err != nil {
		return nil, err
	}
	out := &backupv1.OfferItemResponse{}
	if out.Item, out.Runner, err = kind.Offer(ctx, req.Msg.GetItem()); err != nil {
		return nil, err
	}
	if out.Runner != "" {
		out.Grant, err = s.Grants.SignGrant(out.Item.GetTree(), out.Runner, auth.Caller(ctx).Subject)
	}
	return connect.NewResponse(out), err
}

// RestoreItem implements BackupServiceHandler.
func (s *Service) RestoreItem(ctx context.Context, req *connect.Request[backupv1.RestoreItemRequest], out *connect.ServerStream[backupv1.RestoreItemResponse]) error {
	item := req.Msg.GetItem()
	kind, err := s.kindOf(item)
	if err != nil {
		return err
	}
	if missing, err := kind.Missing(ctx, item); err != nil || !missing {
		return err
	}
	// After a change of leader or of state, a runner that has the item may be about to connect.
	for _, r := range s.Store.Read().Runners() {
		if r.GetState() == skerryv1.RunnerUp && s.Links.Get(r.GetName()) == nil {
			return rpcerr.Unreachable(r.GetName())
		}
	}
	if item.GetTree() == "" {
		return problem.New(connect.CodeNotFound, problem.NotFound, "start its runner, or restore another backup", "no connected runner has it, and it is not in this backup")
	}
	source, end := s.Supplies.open(out.Send)
	runner, err := kind.Restore(ctx, req.Msg, &skerryv1.PullSource{Runner: source, Grant: req.Msg.GetGrant()})
	end()
	if err != nil {
		return err
	}
	return out.Send(&backupv1.RestoreItemResponse{Runner: runner})
}

// AnswerFetch implements BackupServiceHandler.
func (s *Service) AnswerFetch(_ context.Context, in *connect.ClientStream[backupv1.AnswerFetchRequest]) (*connect.Response[backupv1.AnswerFetchResponse], error) {
	return connect.NewResponse(&backupv1.AnswerFetchResponse{}), s.Supplies.answer(in)
}
