package imagestore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/cas"
	"skerry.internal/internal/api/platform"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Layer is identified by its digests and by the size of its archive.
type Layer struct {
	Digest, DiffID digest.Digest
	Size           int64
	// Tree is zero unless this store has the layer as a tree.
	Tree cas.Digest
}

func (l Layer) descriptor() ocispec.Descriptor {
	return ocispec.Descriptor{Digest: l.Digest, Size: l.Size}
}

func (l Layer) spool() spoolKey { return spoolKey{l.Digest, l.Size} }

func (l Layer) storedAs(b blob) Layer {
	l.Tree = cas.Digest{}
	if b.isTree() {
		l.Tree = b.entry.Digest
	}
	return l
}

func (b blob) layer() Layer {
	return Layer{Digest: b.digest, DiffID: b.diffID, Size: b.size}.storedAs(b)
}

// layerList returns the layers to mount, the lowest first.
func (c contents) layerList() (layers []Layer) {
	for _, i := range slices.Backward(c.manifest.stack()) {
		layers = append(layers, Layer{Digest: c.manifest.Layers[i].Digest, DiffID: c.config.RootFS.DiffIDs[i], Size: c.manifest.Layers[i].Size})
	}
	return layers
}

func (img *image) layerList() (layers []Layer) {
	for _, d := range slices.Backward(img.layers) {
		layers = append(layers, img.blobs[d].layer())
	}
	return layers
}

func (img *image) hasTrees() bool {
	return slices.ContainsFunc(img.layers, func(d digest.Digest) bool { return img.blobs[d].isTree() })
}

// Resolved is what a reference means in its registry.
type Resolved struct {
	Manifest, Config []byte
	Layers           []Layer
	// Architecture is one of Variants.
	Architecture string
	Variants     []string
}

func (s Settings) allowedRef(text string) (ref, error) {
	r, err := parseRef(text, fieldReference)
	if err != nil {
		return r, err
	}
	return r, s.Allow.check(r, fieldReference)
}

// Resolve is the first step of a pull whose layers the coordinator distributes. It stores nothing.
// It takes the first of the architectures that the image has. Without any, it takes what Pull would.
func (s *Store) Resolve(ctx context.Context, reference string, architectures ...string) (Resolved, error) {
	r, err := s.cfg.Settings().allowedRef(reference)
	if err != nil {
		return Resolved{}, err
	}
	if len(architectures) == 0 {
		architectures = Variant{Store: s}.wanted()
	}
	j := s.newJob("", "")
	var c contents
	err = j.eachSource(ctx, r, func(repo *repository) (err error) {
		if c, err = repo.contents(ctx, r.named, architectures); err != nil {
			return err
		}
		return c.admit(j.limits)
	})
	if err != nil {
		return Resolved{}, explain(fieldReference, err)
	}
	return Resolved{Manifest: c.rawManifest, Config: c.rawConfig, Layers: c.layerList(), Architecture: c.config.Architecture, Variants: c.variants}, nil
}

// PublicLayer finds an intact layer that came from a registry.
func (s *Store) PublicLayer(ctx context.Context, l Layer) (Layer, bool) {
	b, ok := s.knownLayer(ctx, "", l)
	return l.storedAs(b), ok
}

// FetchLayer downloads a layer of an image, unless it is here. It is kept like that of a failed pull.
func (s *Store) FetchLayer(ctx context.Context, agent, reference string, l Layer) (Layer, error) {
	r, err := s.cfg.Settings().allowedRef(reference)
	if err = errors.Join(err, checkDescriptor(l.descriptor())); err != nil {
		return l, explain(fieldReference, err)
	}
	var b blob
	err = s.working(ctx, agent, func(j *job) error {
		return j.eachSource(ctx, r, func(repo *repository) (err error) {
			b, err = j.pullLayer(ctx, repo, l)
			return err
		})
	})
	return l.storedAs(b), explain(fieldReference, err)
}

// AdoptLayer is FetchLayer for a tree that another runner has sent. The caller keeps it in the CAS meanwhile.
func (s *Store) AdoptLayer(ctx context.Context, agent string, l Layer) error {
	if err := errors.Join(checkDescriptor(l.descriptor()), checkDescriptor(ocispec.Descriptor{Digest: l.DiffID})); err != nil {
		return explain(fieldReference, err)
	}
	b := blob{entry: cas.Entry{Type: cas.TypeDir, Digest: l.Tree}, digest: l.Digest, size: l.Size, diffID: l.DiffID}
	return explain(fieldReference, s.working(ctx, agent, func(j *job) error {
		began := time.Now()
		if err := j.prepare(ctx, b); err != nil {
			return err
		}
		s.spools.remember(b, began)
		return nil
	}))
}

// PullResolved is Pull with the documents that Resolve has returned, here or on another runner.
func (s *Store) PullResolved(ctx context.Context, agent, reference string, manifest, config []byte, variants ...string) (*skerryv1.Image, error) {
	r, err := s.cfg.Settings().allowedRef(reference)
	if err != nil {
		return nil, err
	}
	c, err := resolve(manifest, func(ocispec.Descriptor, string) ([]byte, error) { return config, nil })
	if err == nil {
		err = preference(platform.Known()).check(c)
	}
	if err != nil {
		return nil, explain(fieldReference, err)
	}
	c.variants, r.architecture = variants, c.config.Architecture
	img, err := s.pull(ctx, agent, r, fieldReference, &c)
	if err != nil {
		return nil, err
	}
	return img.message(), nil
}
