package imagestore

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/errgroup"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// pullTimeout allows for vendor images of tens of gigabytes.
const pullTimeout = 2 * time.Hour

// Pull fetches an image from an allowed registry, and resolves a known tag again.
func (s *Store) Pull(ctx context.Context, agent, text string) (*skerryv1.Image, error) {
	const field = "reference"
	r, err := parseRef(text, field)
	if err != nil {
		return nil, err
	}
	img, err := s.pull(ctx, agent, r, field)
	if err != nil {
		return nil, err
	}
	return img.message(), nil
}

// pull joins or starts the pull of a reference. It continues if ctx ends.
func (s *Store) pull(ctx context.Context, agent string, r ref, field string) (*image, error) {
	if err := s.cfg.Settings().Allow.check(r, field); err != nil {
		return nil, err
	}
	r.text = r.named.String()
	done := s.pulls.DoChan(r.text, func() (any, error) { //nolint:contextcheck // the pull outlasts its callers
		if err := s.begin(); err != nil {
			return nil, err
		}
		defer s.tasks.Done()
		ctx, cancel := context.WithTimeout(s.life, pullTimeout)
		defer cancel()
		began := time.Now()
		img, err := s.storing(ctx, agent, field, func(j *job) (*image, error) { return j.pull(ctx, r) })
		if s.metrics.pulled(began, err); err != nil {
			s.log.Warn("image pull failed", "image", r.text, "err", err, "cause", errors.Unwrap(err))
		}
		return img, err
	})
	select {
	case res := <-done:
		img, _ := res.Val.(*image)
		return img, res.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// pull tries the mirrors and then the registry. It reports the last failure that is more
// than an unreachable host, because a site with mirrors often cannot reach the registry.
func (j *job) pull(ctx context.Context, r ref) (_ *image, failure error) {
	host := reference.Domain(r.named)
	for _, source := range append(slices.Clone(j.limits.Registries[host].Mirrors), host) {
		img, err := j.pullFrom(ctx, source, r)
		var typed *problem.Error
		if errors.As(err, &typed); err == nil || ctx.Err() != nil || typed != nil && typed.Reason == problem.LimitExceeded {
			return img, err
		}
		if failure == nil || typed == nil || !typed.Retryable {
			failure = err
		}
		j.stored.Store(0)
		j.unpacked.Store(0)
	}
	return nil, failure
}

func (j *job) pullFrom(ctx context.Context, source string, r ref) (*image, error) {
	repo, err := openRepository(j.limits, source, r.named)
	if err != nil {
		return nil, err
	}
	defer repo.transport.CloseIdleConnections()
	c, err := repo.contents(ctx, r.named)
	if err == nil {
		err = c.admit(j.limits)
	}
	if err != nil {
		return nil, err
	}
	stack := c.manifest.stack()
	fetched := make([]cas.Entry, len(stack))
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentLayers)
	for n, i := range slices.Backward(stack) {
		group.Go(func() (err error) {
			fetched[n], err = j.pullLayer(groupCtx, repo, c.manifest.Layers[i])
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	blobs := map[digest.Digest]cas.Entry{}
	for _, blob := range fetched {
		blobs[digestOf(blob)] = blob
	}
	return putImage(ctx, j.store.cas, c, blobs, record{Names: r.names(false)})
}

func (j *job) pullLayer(ctx context.Context, repo repository, d ocispec.Descriptor) (blob cas.Entry, err error) {
	s := j.store
	s.holds.add(j.holder, string(d.Digest))
	if blob, ok := j.publicBlob(ctx, d.Digest); ok {
		if s.cfg.StoreOnly {
			return blob, nil
		}
		if _, err = j.unpackStored(ctx, blob); !errors.Is(err, cas.ErrCorrupt) {
			return blob, err
		}
	}
	body := repo.download(ctx, d)
	defer func() {
		body.close()
		s.metrics.bytes.Add(float64(body.offset))
	}()
	content := io.LimitReader(body, d.Size)
	if !s.cfg.StoreOnly {
		if _, err := s.trees.ensure(ctx, d.Digest.Encoded(), j.putAndExtract(ctx, content, d.Digest, &blob)); err != nil || !blob.Digest.IsZero() {
			return blob, err
		}
	}
	return j.put(ctx, content, d.Digest)
}

// publicBlob finds an intact layer of a registry image and holds that image. A layer that only
// an agent has is downloaded, or a manifest could name it to read it.
func (j *job) publicBlob(ctx context.Context, d digest.Digest) (cas.Entry, bool) {
	for _, img := range j.store.catalog.all() {
		blob, ok := img.blobs[d]
		if !ok || img.Agent != "" || j.store.catalog.byID(img.id, j.holder) == nil {
			continue
		}
		_, err := j.store.cas.PutDirectory(ctx, &cas.Directory{Entries: []cas.Entry{{Name: "blob", Type: cas.TypeFile, Size: blob.Size, Digest: blob.Digest, Chunks: blob.Chunks}}})
		return blob, err == nil
	}
	return cas.Entry{}, false
}
