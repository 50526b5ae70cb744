package imagestore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/opencontainers/go-digest"

	"skerry.internal/internal/format/decodelimit"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Pull is Variant.Pull without an architecture.
func (s *Store) Pull(ctx context.Context, agent, text string) (*skerryv1.Image, error) {
	return Variant{Store: s}.Pull(ctx, agent, text)
}

// Pull fetches an image from an allowed registry, and resolves a known tag again.
func (v Variant) Pull(ctx context.Context, agent, text string) (*skerryv1.Image, error) {
	r, err := v.parse(text, fieldReference)
	if err != nil {
		return nil, err
	}
	img, err := v.Store.pull(ctx, agent, r, fieldReference, nil)
	if err != nil {
		return nil, err
	}
	return img.message(), nil
}

// pull joins or starts the pull of a reference. It continues if ctx ends. resolved may be nil.
func (s *Store) pull(ctx context.Context, agent string, r ref, field string, resolved *contents) (*image, error) {
	if err := s.cfg.Settings().Allow.check(r, field); err != nil {
		return nil, err
	}
	r.text = r.named.String()
	done := s.pulls.DoChan(fmt.Sprint(r.text, Variant{s, r.architecture}.wanted()), func() (any, error) { //nolint:contextcheck // the pull outlasts its callers
		if err := s.begin(); err != nil {
			return nil, err
		}
		defer s.tasks.Done()
		began := time.Now()
		if resolved != nil { // its layers came beforehand
			began = began.Add(-s.spools.slowest(resolved.layerList()))
		}
		life := decodelimit.WithCaller(s.life, decodelimit.Caller(ctx))
		img, err := s.storing(life, agent, field, func(j *job) (img *image, err error) {
			err = j.eachSource(life, r, func(repo *repository) (err error) {
				img, err = j.pullFrom(life, repo, r, resolved)
				return err
			})
			return img, err
		})
		if s.metrics.pulled(began, err); err != nil {
			s.log.Warn("image pull failed", "image", r.text, "err", err, "cause", errors.Unwrap(err))
			s.Maintain()
			return nil, err
		}
		for _, d := range img.layers {
			s.spools.remove(spoolKey{d, img.blobs[d].size})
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

func (j *job) pullFrom(ctx context.Context, repo *repository, r ref, resolved *contents) (_ *image, err error) {
	var c contents
	if resolved != nil {
		c = *resolved
	} else if c, err = repo.contents(ctx, r.named, Variant{j.store, r.architecture}.wanted()); err != nil {
		return nil, err
	}
	if err := c.admit(j.limits); err != nil {
		return nil, err
	}
	for _, d := range c.manifest.Layers {
		j.store.holds.add(j.holder, spoolKey{d.Digest, d.Size}.name())
	}
	blobs, err := j.eachLayer(ctx, c, func(ctx context.Context, l Layer) (blob, error) { return j.pullLayer(ctx, repo, l) })
	if err != nil {
		return nil, err
	}
	if err := j.checkUnpackedSize(blobs); err != nil {
		return nil, err
	}
	names := map[string]name{r.named.String(): {Text: r.text, Given: time.Now(), Variants: c.variants}}
	return putImage(ctx, j.store.cas, c, blobs, record{SoleUser: userKey(j.agent), Names: names})
}

// checkUnpackedSize also counts the layers that earlier pulls have unpacked.
func (j *job) checkUnpackedSize(blobs map[digest.Digest]blob) error {
	sizes := map[string]int64{}
	for _, t := range j.store.trees.all() {
		sizes[t.subject()] = t.Size.Bytes
	}
	left := j.limits.MaxBytes
	for d := range blobs {
		left -= sizes[string(d)]
		if left < 0 {
			return tooLarge(j.limits.MaxBytes, "bytes", "max_bytes")
		}
	}
	return nil
}
