package imagestore

import (
	"context"

	"skerry.internal/cas"
)

// Reown stores a copy of an image's tree that belongs to agent and has no names, for Store.Adopt.
// It returns the image's ID. The caller keeps a session open until it has used the tree.
func Reown(ctx context.Context, store *cas.Store, tree cas.Digest, agent string) (id string, _ cas.Digest, _ error) {
	img, err := readImage(ctx, store, tree)
	if err != nil {
		return "", cas.Digest{}, err
	}
	img.Agent, img.Names = agent, nil
	err = img.putTree(ctx, store)
	return img.id, img.tree, err
}
