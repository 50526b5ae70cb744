package imagestore

import (
	"context"
	"runtime"

	"skerry.internal/cas"
)

// Copies exchanges images with the trees of recipes.
type Copies struct{ Store *Store }

// Tree returns the tree of an image that the agent can use, or zero. The caller needs an open
// session of the CAS until it has pinned the tree.
func (c Copies) Tree(agent, id string) cas.Digest {
	if id == "" {
		return cas.Digest{}
	}
	if img := c.Store.catalog.find(agent, ref{id: id}, ""); img != nil {
		return img.tree
	}
	return cas.Digest{}
}

// Give adds the image in a tree to an agent's, without its names, whoever owned it.
func (c Copies) Give(ctx context.Context, agent string, tree cas.Digest) error {
	s := c.Store
	_, err := s.storing(ctx, agent, fieldImage, func(*job) (*image, error) {
		img, err := readImage(ctx, s.cas, tree)
		if err != nil {
			return nil, err
		}
		if img.fixed.GetArchitecture() != runtime.GOARCH && !s.cfg.StoreOnly {
			return nil, wrongPlatform("linux/" + img.fixed.GetArchitecture())
		}
		img.Agent, img.Names = agent, nil
		return img, nil
	})
	return err
}
