package recipe

import (
	"context"
	"errors"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// measure returns the size of a recipe's files, and of those that differ from the best of bases.
func (k Keeper) measure(ctx context.Context, c Contents, bases []string) (*skerryv1.KeepRecipeResponse, error) {
	id, base, err := k.closest(ctx, c.Recipe, bases)
	if err != nil {
		return nil, err
	}
	before, err := base.putFiles(ctx, k.Store)
	if err != nil {
		return nil, err
	}
	after, err := c.putFiles(ctx, k.Store)
	if err != nil {
		return nil, err
	}
	var added, removed uint64
	err = k.Store.Diff(ctx, before, after, func(change cas.Change) error {
		added += fileSize(change.New)
		removed += fileSize(change.Old)
		return nil
	})
	return &skerryv1.KeepRecipeResponse{Base: id, AddedBytes: added, Bytes: base.Recipe.GetBytes() + added - removed}, err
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
