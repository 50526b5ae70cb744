package recipe

import (
	"context"
	"errors"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
)

// SearchInput implements RerunControlService.
func (k Keeper) SearchInput(ctx context.Context, req *connect.Request[skerryv1.SearchInputRequest]) (*connect.Response[skerryv1.SearchInputResponse], error) {
	from, err := k.searchInput(ctx, req.Msg)
	if errors.Is(err, errExpired) || errors.Is(err, cas.ErrNotFound) {
		return connect.NewResponse(&skerryv1.SearchInputResponse{Expired: true}), nil
	}
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.SearchInputResponse{Holder: workspace.Display(from)}), nil
}

func (k Keeper) searchInput(ctx context.Context, req *skerryv1.SearchInputRequest) (string, error) {
	if _, err := k.Workspaces.Get(ctx, req.GetWorkspace(), req.GetAgent(), req.GetEpoch()); err != nil {
		return "", err
	}
	at, err := cas.ParseDigest(req.GetCommit())
	if err != nil {
		return "", err
	}
	last, err := k.Store.ReadCommit(ctx, at)
	if err != nil {
		return "", err
	}
	result, _, err := k.Store.Resolve(ctx, last.Tree, req.GetPath())
	if err != nil {
		return "", err
	}
	input, err := inputOf(ctx, k.Store, req.GetExecutionId(), at)
	if err != nil {
		return "", err
	}
	return holder(ctx, k.Store, input, result)
}

var errFound = errors.New("found")

// holder returns a file of tree that has a content. It returns "" if there is none, or if the content
// is empty. It does not open archives or repositories.
func holder(ctx context.Context, store *cas.Store, tree cas.Digest, content cas.Entry) (found string, _ error) {
	if tree.IsZero() || content.Size == 0 {
		return "", nil
	}
	err := store.Walk(ctx, tree, "", func(path string, e cas.Entry) error {
		if e.Type != cas.TypeFile || e.Digest != content.Digest {
			return nil
		}
		found = path
		return errFound
	})
	if errors.Is(err, errFound) {
		return found, nil
	}
	return "", err
}

// inputOf returns the workspace's tree from before an execution, given a commit that it
// contributed to. Every commit that is made while an execution runs names it.
func inputOf(ctx context.Context, store *cas.Store, execution string, at cas.Digest) (cas.Digest, error) {
	for !at.IsZero() {
		c, err := store.ReadCommit(ctx, at)
		if errors.Is(err, cas.ErrNotFound) {
			return cas.Digest{}, errExpired
		}
		if err != nil {
			return cas.Digest{}, err
		}
		if !slices.Contains(workspace.Authors(workspace.RevisionOf(c)), execution) {
			return c.Tree, nil
		}
		cut, err := store.IsCut(ctx, at)
		if err != nil {
			return cas.Digest{}, err
		}
		if cut && !c.Parent.IsZero() {
			return cas.Digest{}, errExpired
		}
		at = c.Parent
	}
	return cas.Digest{}, nil
}

// checkChanged refuses a command whose input already has the file: any rerun of it would seem to reproduce that.
func checkChanged(ctx context.Context, store *cas.Store, input cas.Digest, path, digest string) error {
	if input.IsZero() {
		return nil
	}
	// Any error means that the path does not lead to a file. Storing the recipe reads the tree again.
	if before, err := store.Lookup(ctx, input, path); err == nil && before.Type == cas.TypeFile && before.Digest.String() == digest {
		return noRecipe("it had this content before its command started" + runAgain)
	}
	return nil
}
