package imagestore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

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
		began := time.Now()
		img, err := s.storing(s.life, agent, field, func(j *job) (*image, error) { return j.pull(s.life, r) })
		if s.metrics.pulled(began, err); err != nil {
			s.log.Warn("image pull failed", "image", r.text, "err", err, "cause", errors.Unwrap(err))
			s.Maintain()
			return nil, err
		}
		for _, d := range img.layers {
			s.spools.remove(spoolKey{d, img.blobs[d].Size})
		}
		return img, nil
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
		if source != host {
			j.store.log.InfoContext(ctx, "image pull from a mirror failed", "image", r.text, "mirror", source, "err", err)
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
	for _, d := range c.manifest.Layers {
		j.store.holds.add(j.holder, spoolKey{d.Digest, d.Size}.name())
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
	if err := j.checkUnpackedSize(blobs); err != nil {
		return nil, err
	}
	return putImage(ctx, j.store.cas, c, blobs, record{Names: r.names(false)})
}

// checkUnpackedSize also counts the layers that earlier pulls have unpacked.
func (j *job) checkUnpackedSize(blobs map[digest.Digest]cas.Entry) error {
	sizes := map[string]int64{}
	for _, t := range j.store.trees.all() {
		sizes[t.name] = t.Size.Bytes
	}
	left := j.limits.MaxBytes
	for d := range blobs {
		left -= sizes[d.Encoded()]
		if left < 0 {
			return tooLarge(j.limits.MaxBytes, "bytes", "max_bytes")
		}
	}
	return nil
}
