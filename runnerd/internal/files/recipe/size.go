package recipe

import (
	"context"
	"errors"
	"slices"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/treeedit"
)

// measure records the size of a recipe's files, and returns the size of those that the best of bases lacks.
func (k Keeper) measure(ctx context.Context, c Contents, result file, bases []string) (*skerryv1.KeepRecipeResponse, error) {
	id, base, err := k.closest(ctx, c.Recipe, bases)
	if err != nil {
		return nil, err
	}
	if base.Chain, err = base.OpenChain(ctx, k.Store); err != nil {
		return nil, err
	}
	inBase, err := base.chainContent(ctx, k.Store)
	if err != nil {
		return nil, err
	}
	before, errBefore := base.putFiles(ctx, k.Store)
	after, errAfter := c.putFiles(ctx, k.Store)
	if err := errors.Join(errBefore, errAfter); err != nil {
		return nil, err
	}
	out := &skerryv1.KeepRecipeResponse{Base: id, Bytes: base.Recipe.GetBytes() - base.Recipe.GetChainBytes()}
	replaced := map[cas.Digest]bool{}
	err = k.Store.Diff(ctx, before, after, func(change cas.Change) error {
		out.Bytes += fileSize(change.New) - fileSize(change.Old)
		if change.New != nil && inBase[change.New.Digest] == 0 {
			out.AddedBytes += fileSize(change.New)
		}
		if change.Old != nil {
			replaced[change.Old.Digest] = true
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	own, err := c.chainContent(ctx, k.Store, result.Entry)
	for digest, size := range own {
		c.Recipe.ChainBytes += size
		if inBase[digest] == 0 && !replaced[digest] {
			out.AddedChainBytes += size
		}
	}
	out.Bytes += c.Recipe.GetChainBytes()
	out.AddedBytes += out.GetAddedChainBytes()
	c.Recipe.Bytes = out.GetBytes()
	return out, err
}

// chainContent returns the size of each content that only the chain has. A content that is
// counted elsewhere, as the version's is, has size 0. It reads only what differs between steps.
func (c Contents) chainContent(ctx context.Context, store *cas.Store, counted ...cas.Entry) (map[cas.Digest]uint64, error) {
	sizes := map[cas.Digest]uint64{}
	if c.Chain == nil {
		return sizes, nil
	}
	add := func(e *cas.Entry, size uint64) {
		if !treeedit.IsFile(e) {
			return
		}
		if _, seen := sizes[e.Digest]; !seen {
			sizes[e.Digest] = size
		}
	}
	for _, e := range counted {
		add(&e, 0)
		err := store.Diff(ctx, cas.Digest{}, treeedit.Subtree(&e), func(change cas.Change) error {
			add(change.New, 0)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	note := func(change cas.Change) error {
		add(change.Old, 0) // the tree before has it
		add(change.New, fileSize(change.New))
		return nil
	}
	trees, errTrees := c.Chain.trees()
	parts, errParts := c.files()
	if err := errors.Join(errTrees, errParts); err != nil {
		return nil, err
	}
	for part, dir := range map[string]string{inputName: snapshotsName, environmentName: revisionsName, imageName: imagesName} {
		var previous cas.Digest
		if i := slices.IndexFunc(parts, func(e cas.Entry) bool { return e.Name == part }); i >= 0 {
			previous = parts[i].Digest
		}
		for _, tree := range trees[dir] {
			if err := store.Diff(ctx, previous, tree, note); err != nil {
				return nil, err
			}
			previous = tree
		}
	}
	return sizes, nil
}

// closest prefers the first base with the same environment and image, and then the first of all.
func (k Keeper) closest(ctx context.Context, r *skerryv1.Recipe, bases []string) (id string, base Contents, _ error) {
	for _, candidate := range bases {
		c, err := Open(ctx, k.Store, candidate)
		switch {
		case errors.Is(err, cas.ErrNotFound), errors.Is(err, cas.ErrCorrupt):
		case err != nil:
			return "", Contents{}, err
		case c.Recipe.GetEnvironment().GetEnvironmentId() == r.GetEnvironment().GetEnvironmentId() && c.Recipe.GetImageId() == r.GetImageId():
			return candidate, c, nil
		case id == "":
			id, base = candidate, c
		}
	}
	return id, base, nil
}

// fileSize leaves out holes.
func fileSize(e *cas.Entry) (size uint64) {
	if e == nil || e.Type != cas.TypeFile {
		return 0
	}
	if !e.Sparse {
		return uint64(e.Size)
	}
	for _, extent := range e.Extents {
		size += uint64(extent.Length)
	}
	return size
}
