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
	input, envs, images, err := m.recipeStart(ctx, c, fork)
	if err != nil {
		return cas.Digest{}, err
	}
	if len(envs) > 0 && m.Environments == nil {
		return cas.Digest{}, problem.Missing("recipe", "this runner has environments disabled, and the recipe has one")
	}
	out.Head = &skerryv1.Snapshot{Digest: input.String()}
	root, err := bundle.Write(ctx, m.Store, cas.Commit{Tree: input}, m.forkEnvironments(envs, fork.GetAgent(), out))
	if err != nil || len(images) == 0 {
		return root, err
	}
	return bundle.Bundle{Store: m.Store, Root: root}.WithImages(ctx, images)
}

// recipeStart returns what the fork of a recipe starts with.
func (m Mover) recipeStart(ctx context.Context, c recipe.Contents, fork *skerryv1.ForkOffer) (input cas.Digest, envs []envmgr.Portable, images []cas.Digest, err error) {
	if fork.GetFromSources() {
		chain, err := c.OpenChain(ctx, m.Store)
		if err != nil {
			return input, nil, nil, err
		}
		// Steps may use several revisions of one environment, so each copy is known by its revision's id.
		for i, p := range chain.Environments {
			chain.Environments[i].Environment.ID = p.Environment.Head
		}
		return input, chain.Environments, chain.Images, nil
	}
	if c.Environment != nil {
		envs = append(envs, *c.Environment)
	}
	if !c.Image.IsZero() {
		images = append(images, c.Image)
	}
	input = c.Input
	if fork.GetOmitSensitive() {
		input, err = recipe.WithoutSensitive(ctx, m.Store, input)
	}
	return input, envs, images, err
}

// importImages gives the agent the images of a bundle.
func (m Mover) importImages(ctx context.Context, b bundle.Bundle, agent string) error {
	trees, err := b.Images(ctx)
	if err != nil || len(trees) == 0 || m.Images == nil { // the command then fails, and names the image
		return err
	}
	session, err := m.Store.NewSession(ctx)
	if err != nil {
		return err
	}
	defer session.End()
	for _, tree := range trees {
		id, own, err := imagestore.Reown(ctx, m.Store, tree, agent)
		if err == nil {
			_, err = m.Images.Adopt(ctx, agent, id, own)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
