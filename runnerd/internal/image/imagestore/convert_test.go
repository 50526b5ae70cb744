package imagestore

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
)

// storeArchives stores an image with its layers unchanged, as 5a26d2f does.
func (f *fixture) storeArchives(agent, name string, from imagetest.Image) {
	ctx := f.t.Context()
	top, raw := from.Blobs(f.t)
	blobs := map[digest.Digest]blob{}
	for d, data := range raw {
		file, err := f.cas.PutFile(ctx, bytes.NewReader(data))
		must(f.t, err)
		blobs[d] = fileBlob(file)
	}
	c, err := readContents(ctx, f.cas, blobs, top.Digest)
	must(f.t, err)
	_, err = f.storing(ctx, agent, "", func(*job) (*image, error) {
		return putImage(ctx, f.cas, c, blobs, record{Agent: agent, Names: usableNames([]string{name})})
	})
	must(f.t, err)
}

func (f *fixture) convert(ctx context.Context) (converted int, err error) {
	err = converter{f.Store, map[Layer]bool{}}.run(ctx)
	return len(slices.DeleteFunc(f.catalog.all(), func(img *image) bool { return !img.hasTrees() })), err
}

//skerry:test slow norace
func TestArchivesAreConvertedThroughInterruptions(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.storeArchives("ann", "one", sibling(t, 1))
	f.storeArchives("bob", "one", sibling(t, 1))
	f.storeArchives("ann", "two", sibling(t, 2))
	f.storeArchives("bob", "broken", imagetest.Image{Layers: [][]byte{[]byte("no archive")}})
	before, charged := f.use("ann", "one", "instance"), f.StoredBytes()
	f.low = true
	if n, err := f.convert(t.Context()); n > 0 || err != nil {
		t.Errorf("%d images were converted without space, %v", n, err)
	}
	f.low = false
	for steps, converted := 1, 0; converted < 3; steps++ {
		ctx, cancel := context.WithCancel(t.Context())
		left := steps
		f.cfg.Admit = func(context.Context, string) error {
			if left--; left == 0 {
				cancel()
			}
			return nil
		}
		var err error
		if converted, err = f.convert(ctx); converted < 3 && !errors.Is(err, context.Canceled) {
			t.Fatalf("%d images are converted, %v", converted, err)
		}
		cancel()
		f.restart()
	}
	after := f.use("ann", "one", "instance")
	if after.Image.Id != before.Image.Id || after.Image.SizeBytes != before.Image.SizeBytes || !slices.Equal(after.Lower, before.Lower) || !maps.Equal(f.StoredBytes(), charged) {
		t.Errorf("%v became %v, and the charges %v became %v", before, after, charged, f.StoredBytes())
	}
	must(t, os.RemoveAll(f.probe.Dir))
	f.restart()
	f.wantSibling("one", 1)
	f.wantSibling("two", 2)
}

// withDiffID changes what the configuration says of an image's only layer.
func withDiffID(t *testing.T, image imagetest.Image, diffID digest.Digest) (ocispec.Descriptor, map[digest.Digest][]byte) {
	top, blobs := image.Blobs(t)
	c, err := resolve(blobs[top.Digest], func(d ocispec.Descriptor, _ string) ([]byte, error) { return blobs[d.Digest], nil })
	must(t, err)
	c.config.RootFS.DiffIDs[0] = diffID
	c, err = encode(c.config, c.manifest.Layers, false)
	must(t, err)
	top.Digest, top.Size = digest.FromBytes(c.rawManifest), int64(len(c.rawManifest))
	blobs[top.Digest], blobs[c.manifest.Config.Digest] = c.rawManifest, c.rawConfig
	return top, blobs
}

func TestADiffIDIsNoPermission(t *testing.T) {
	t.Parallel()
	f, secret := newFixture(t), small(t, "bob's")
	f.upload("bob", "secret", secret)
	for _, diffID := range []digest.Digest{digest.FromBytes(secret.Layers[0]), "../no digest"} {
		top, blobs := withDiffID(t, small(t, string(diffID)), diffID)
		_, err := f.Upload(t.Context(), "ann", "app", bytes.NewReader(imagetest.Layout(t, blobs, top)))
		must(t, err)
		pulled := f.serve(fakeRegistry(top, blobs, nil)) + "/app"
		f.use("ann", pulled, "instance")
		if n, err := f.convert(t.Context()); n != 1 || err != nil {
			t.Errorf("%d images have trees, %v", n, err)
		}
		must(t, os.RemoveAll(f.probe.Dir))
		f.restart()
		if f.read("bob", "secret", "file") != "bob's" || f.read("ann", "app", "file") != string(diffID) || f.read("ann", pulled, "file") != string(diffID) {
			t.Error("an image has the wrong file")
		}
	}
}

func TestAPeersLayerDoesNotReplaceAnother(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	ref := f.publish(sibling(t, 1))
	resolved, err := f.Resolve(t.Context(), ref)
	must(t, err)
	other := f.catalog.byID(f.upload("bob", "", sibling(t, 2)).Id, "").layerList()[0]
	if _, ok := f.PublicLayer(t.Context(), other); ok {
		t.Error("an agent's layer is offered")
	}
	forged := resolved.Layers[0]
	forged.Tree = other.Tree
	f.wantProblem(f.AdoptLayer(t.Context(), "bob", forged), problem.StoreFailed, "damaged")
	forged.DiffID = other.DiffID
	must(t, f.AdoptLayer(t.Context(), "bob", forged))
	_, err = f.PullResolved(t.Context(), "ann", ref, resolved.Manifest, resolved.Config)
	must(t, err)
	f.wantSibling(ref, 1)
}
