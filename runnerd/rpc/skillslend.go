package rpc

import (
	"bytes"
	"context"

	"skerry.internal/cas"
	"skerry.internal/internal/format/skillpack"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/artifactdir"
)

// lentCollections is how many collections a lent archive outlasts. The borrower pulls it at once.
const lentCollections = 3

// lend stores each skill of a set as an archive again, and adds those to the response.
func (s *skills) lend(ctx context.Context, set *skerryv1.PrepareSkillsResponse) error {
	leave, err := unpacking.Enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	set.Peer = s.transfers.Address()
	return s.skillSets.Read(set.GetSet(), func(files []skillpack.File) error {
		tree, err := s.storeArchive(ctx, files)
		if err != nil {
			return err
		}
		set.LentTrees = append(set.LentTrees, tree.String())
		return s.store.Lease(ctx, "skill-out:"+tree.String(), tree, lentCollections)
	})
}

// storeArchive returns a tree like that of a skill's artifact. Equal files give the same tree.
func (s *skills) storeArchive(ctx context.Context, files []skillpack.File) (cas.Digest, error) {
	archive, err := skillpack.Pack(files)
	if err != nil {
		return cas.Digest{}, err
	}
	entry, err := s.store.PutFile(ctx, bytes.NewReader(archive))
	if err != nil {
		return cas.Digest{}, err
	}
	entry.Name = artifactdir.ContentName
	entry.Mode = 0o644
	return s.store.PutDirectory(ctx, &cas.Directory{Root: true, Entries: []cas.Entry{entry}})
}
