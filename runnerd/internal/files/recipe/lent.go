package recipe

import (
	"context"
	"encoding/json"
	"slices"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// OneRevision returns an environment as a recipe has it: with only this revision, and not shared.
func OneRevision(env envmgr.Environment, rev envmgr.Revision) *envmgr.Portable {
	env.Head = rev.ID
	rev.Shared = false
	return &envmgr.Portable{Environment: env, Revisions: []envmgr.Revision{rev}}
}

// borrow fetches the revisions that other runners lend for one request. Their files stay until release.
func (s software) borrow(ctx context.Context, lent []*skerryv1.LentRevision) (release func(), _ error) {
	var releases []func()
	release = func() {
		for _, f := range releases {
			f()
		}
	}
	for _, l := range lent {
		var env envmgr.Portable
		if json.Unmarshal(l.GetRecord(), &env) != nil || len(env.Revisions) != 1 {
			return release, problem.Invalid("revisions", "call through a coordinator", "is not the record of one revision")
		}
		tree, err := cas.ParseDigest(env.Revisions[0].Digest)
		if err != nil {
			return release, err
		}
		_, end, err := s.keeper.Borrow(ctx, tree, l.GetSource())
		if err != nil {
			return release, err
		}
		releases = append(releases, end)
		s.environments[env.Revisions[0].ID] = &env
	}
	return release, nil
}

// reportMissing names the revisions and images that the request has needed in vain.
func (s software) reportMissing(out *skerryv1.KeepRecipeResponse) {
	for _, use := range s.uses {
		if s.environments[use.GetRevisionId()] == nil {
			out.MissingRevisions = append(out.MissingRevisions, use)
		}
	}
	for id, tree := range s.images {
		if tree.IsZero() {
			out.MissingImages = append(out.MissingImages, id)
		}
	}
	slices.Sort(out.MissingImages)
}
