package imagestore

import (
	"context"
	"errors"
	"io"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/image/layertree"
)

// CommitPartial is Commit for a root whose image is incomplete. The result's tree has the new layer, and only
// the names of the others. It is no image of this store and has no pin, so another runner must Join it
// soon. The result is nil if the root needs Commit instead.
func (s *Store) CommitPartial(ctx context.Context, agent, parentID string, root layer.Root, config *skerryv1.ImageConfig) (files *skerryv1.StoredImage, _ error) {
	if err := checkNewConfig(config); err != nil {
		return nil, err
	}
	err := s.working(ctx, agent, func(j *job) error {
		parent := s.catalog.byID(parentID, j.holder)
		incomplete := root.OnDemand != nil && parent != nil && parent.Loan != nil
		if !incomplete || len(parent.layers) >= maxLayers { // squashing needs the layers' content
			return nil
		}
		img, err := j.partialImage(ctx, parent, root, config)
		if err == nil {
			files = img.stored()
			files.Tree = img.tree.String()
		}
		return err
	})
	if _, ok := errors.AsType[*layer.Error](err); ok {
		s.log.WarnContext(ctx, "an instance's changes were not read without its whole image", "image", parentID, "err", err)
		return nil, nil
	}
	return files, explain("instance", err)
}

func (j *job) partialImage(ctx context.Context, parent *image, root layer.Root, config *skerryv1.ImageConfig) (*image, error) {
	s := j.store
	d, err := s.draftOf(ctx, parent, parent.id)
	if err != nil {
		return nil, err
	}
	spec, err := s.Borrower.mounts.spec(ctx, parent)
	if err != nil {
		return nil, err
	}
	root.Lower, root.OnDemand = []string{spec.Dir}, spec.For(j.agent, decodelimit.Caller(ctx))
	var changes blob
	err = readChanges(ctx, root, 0, func(archive io.Reader) (err error) {
		changes, err = j.split(ctx, archive, "", layertree.Discard{}, io.Discard)
		return err
	})
	if err != nil {
		return nil, err
	}
	s.catalog.garbage.add(changes.size)
	d.push(changes)
	d.config.Created = new(time.Now().UTC())
	r := record{Agent: j.agent, Parent: parent.id, OwnBytes: changes.size, Loan: &loanRecord{Layers: parent.Loan.Layers}}
	img, err := d.put(ctx, s.cas, config, r)
	if err != nil {
		return nil, err
	}
	return img, img.putTree(ctx, s.cas)
}

// Join returns the tree of a whole image for one of CommitPartial, and any other tree unchanged. It takes the
// missing layers from the agent's images and from registries' (I7). The caller's session keeps the result.
func (s *Store) Join(ctx context.Context, agent string, tree cas.Digest) (cas.Digest, error) {
	img, err := readImage(ctx, s.cas, tree)
	if err != nil || img.Loan == nil {
		return tree, explain(fieldImage, err)
	}
	for d, b := range img.blobs {
		if !b.absent() {
			continue
		}
		known, ok := s.knownLayer(ctx, agent, b.layer())
		if !ok {
			return tree, problem.New(connect.CodeFailedPrecondition, problem.SnapshotIncomplete, "copy the whole image", "the runner lacks the image's layer %s", d)
		}
		img.blobs[d] = known
	}
	img.Loan = nil
	err = img.putTree(ctx, s.cas)
	return img.tree, explain(fieldImage, err)
}
