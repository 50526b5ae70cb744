package move

import (
	"context"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/bundle"
	"skerry.internal/runnerd/internal/files/recipe"
	"skerry.internal/runnerd/internal/image/imagestore"
)

// writeRecipeFork is writeFork for the input, environment and image of a recipe.
func (m Mover) writeRecipeFork(ctx context.Context, fork *skerryv1.ForkOffer, out *skerryv1.OfferReplicaResponse) (cas.Digest, error) {
	c, err := recipe.Open(ctx, m.Store, fork.GetRecipe())
	if err != nil {
		return cas.Digest{}, err
	}
	if fork.GetOmitSensitive() {
		if c.Input, err = recipe.WithoutSensitive(ctx, m.Store, c.Input); err != nil {
			return cas.Digest{}, err
		}
	}
	var envs []envmgr.Portable
	if c.Environment != nil {
		if m.Environments == nil {
			return cas.Digest{}, problem.Missing("recipe", "this runner has environments disabled, and the recipe has one")
		}
		envs = append(envs, *c.Environment)
	}
	out.Head = &skerryv1.Snapshot{Digest: c.Input.String()}
	root, err := bundle.Write(ctx, m.Store, cas.Commit{Tree: c.Input}, m.forkEnvironments(envs, fork.GetAgent(), out))
	if err != nil || c.Image.IsZero() {
		return root, err
	}
	return bundle.Bundle{Store: m.Store, Root: root}.WithImage(ctx, c.Image)
}

// importImage gives the agent the image of a bundle, if that has one.
func (m Mover) importImage(ctx context.Context, b bundle.Bundle, agent string) error {
	tree, err := b.Image(ctx)
	if err != nil || tree.IsZero() || m.Images == nil { // the command then fails, and names the image
		return err
	}
	session, err := m.Store.NewSession(ctx)
	if err != nil {
		return err
	}
	defer session.End()
	id, own, err := imagestore.Reown(ctx, m.Store, tree, agent)
	if err != nil {
		return err
	}
	_, err = m.Images.Adopt(ctx, agent, id, own)
	return err
}
