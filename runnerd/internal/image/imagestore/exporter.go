package imagestore

import (
	"context"
	"encoding/json"
	"io"
	"slices"
	"time"

	"connectrpc.com/connect"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/cas"
	"skerry.internal/internal/format/imagearchive"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/image/layertree"
)

// Exporter reads images and roots for one call. It first completes an image that is loaded on demand.
type Exporter struct {
	store         *Store
	agent, holder string
}

// NewExporter returns an Exporter that keeps what it reads until release is called.
func NewExporter(s *Store, agent string) (e Exporter, release func()) {
	holder, _ := s.holds.temporary()
	return Exporter{s, agent, holder}, func() { s.Release(holder) }
}

// WriteImage writes an image that the agent can see, in the format of package imagearchive.
func (e Exporter) WriteImage(ctx context.Context, text string, to io.Writer) error {
	img, err := e.complete(ctx, text)
	if err != nil {
		return err
	}
	c, err := readContents(ctx, e.store.cas, img.blobs, img.Manifest)
	if err != nil {
		return explain(fieldImage, err)
	}
	manifest, layers, err := e.storedManifest(ctx, img, c)
	if err != nil {
		return explain(fieldImage, err)
	}
	return explain(fieldImage, imagearchive.WriteImage(to, manifest, c.rawConfig, layers, func(i int, to io.Writer) error {
		_, err := e.writeLayer(ctx, img.blobs[c.manifest.Layers[i].Digest], to)
		return err
	}))
}

func (e Exporter) complete(ctx context.Context, text string) (*image, error) {
	r, err := parseRef(text, fieldImage)
	if err != nil {
		return nil, err
	}
	img := e.store.catalog.find(e.agent, r, e.holder)
	if img == nil {
		return nil, notStored(fieldImage, text)
	}
	if img.fixed.GetHostSystem() {
		return nil, problem.Invalid(fieldImage, "copy its files out of an instance", "is a snapshot of an instance without an image, and has no system")
	}
	if err := e.store.Finish(ctx, img.id); err != nil {
		return nil, err
	}
	if img = e.store.catalog.byID(img.id, e.holder); img == nil {
		return nil, notStored(fieldImage, text)
	}
	return img, nil
}

// storedManifest describes the layers as writeLayer writes them. If none has lost its compression,
// that is the image's own manifest, so the image keeps its ID.
func (e Exporter) storedManifest(ctx context.Context, img *image, c contents) (_ []byte, _ []ocispec.Descriptor, err error) {
	m, changed := c.manifest, false
	m.Layers = slices.Clone(m.Layers)
	for i, l := range m.Layers {
		b := img.blobs[l.Digest]
		if !b.isTree() || b.diffID == b.digest {
			m.Layers[i].Size = b.size
			continue
		}
		if b.expanded == 0 {
			if b.expanded, err = e.writeLayer(ctx, b, io.Discard); err != nil {
				return nil, nil, err
			}
		}
		m.Layers[i] = ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayer, Digest: b.diffID, Size: b.expanded}
		changed = true
	}
	if !changed {
		return c.rawManifest, m.Layers, nil
	}
	m.MediaType, m.Config.MediaType = ocispec.MediaTypeImageManifest, ocispec.MediaTypeImageConfig
	raw, err := json.Marshal(m)
	return raw, m.Layers, err
}

// writeLayer verifies what it has written, and returns its size.
func (e Exporter) writeLayer(ctx context.Context, b blob, to io.Writer) (int64, error) {
	open := func(file cas.Entry) (io.ReadCloser, error) { return e.store.cas.OpenFile(ctx, file) }
	sum := newTally()
	to = io.MultiWriter(to, sum)
	if b.isTree() {
		if err := layertree.Join(ctx, e.store.cas, b.entry.Digest, open, layertree.Discard{}, to); err != nil {
			return 0, err
		}
		return sum.size, sum.verify(b.diffID)
	}
	file, err := open(b.entry)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	if _, err := io.Copy(to, file); err != nil {
		return 0, err
	}
	return sum.size, sum.verify(b.digest)
}

// WriteRoot writes all files of a root on the image with an ID, as a tar archive.
func (e Exporter) WriteRoot(ctx context.Context, id string, root layer.Root, to io.Writer) error {
	return e.read(ctx, id, root, func(root layer.Root) error { return root.Squash(ctx, to, len(root.Lower)) })
}

// Changes compares a root on the image with an ID to the image firstID. The two differ if the instance has moved.
func (e Exporter) Changes(ctx context.Context, id, firstID string, root layer.Root, visit func(layer.Change) error) error {
	return e.read(ctx, id, root, func(root layer.Root) error {
		now, first := e.store.catalog.byID(id, e.holder), e.store.catalog.byID(firstID, e.holder)
		if now == nil || first == nil || !slices.Equal(now.layers[max(len(now.layers)-len(first.layers), 0):], first.layers) {
			return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "export its files, and compare those",
				"the instance has moved to this runner, which cannot tell its earlier changes from its image")
		}
		return root.Changes(ctx, topDirs(root, len(now.layers)-len(first.layers)), visit)
	})
}

// read gives a root all files of its image. It fails if the host deletes some of them meanwhile.
func (e Exporter) read(ctx context.Context, id string, root layer.Root, use func(layer.Root) error) error {
	if err := e.store.Finish(ctx, id); err != nil {
		return err
	}
	whole, err := e.store.hold(ctx, e.agent, id, e.holder)
	if err != nil {
		return err
	}
	root.Lower, root.OnDemand = whole.Lower, whole.OnDemand
	began := time.Now()
	if err := use(root); err != nil {
		return err
	}
	if e.store.Guard.Lost(root.Lower, began) {
		return problem.New(connect.CodeUnavailable, problem.Internal, "repeat the call", "the runner's host deleted files of the image while they were read").Retry()
	}
	return nil
}
