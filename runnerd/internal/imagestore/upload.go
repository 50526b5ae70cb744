package imagestore

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"path"
	"strings"
	"sync/atomic"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	maxArchiveEntries = 10_000
	maxArchivePath    = 512
	// containerdNameKey has the whole name in Docker's and containerd's archives.
	containerdNameKey = "io.containerd.image.name"
)

// Upload stores an OCI or Docker archive as an image of the agent. Without a name it uses the archive's.
func (s *Store) Upload(ctx context.Context, agent, name string, data io.Reader) (*skerryv1.Image, error) {
	named, err := parseName(name)
	if err != nil {
		return nil, err
	}
	img, err := s.storing(ctx, agent, "data", func(j *job) (*image, error) {
		a, err := j.readArchive(ctx, data)
		if err != nil {
			return nil, err
		}
		c, ownName, err := a.contents(ctx)
		if err == nil {
			err = c.admit(j.limits)
		}
		if err != nil {
			return nil, err
		}
		if name == "" {
			named, _ = parseName(ownName) // an unusable name leaves the image unnamed
		}
		img, err := putImage(ctx, s.cas, c, a.blobs, record{Agent: agent, Names: named.names(false)})
		if err == nil && !s.cfg.StoreOnly {
			_, err = j.unpack(ctx, img)
		}
		return img, err
	})
	if err != nil {
		return nil, err
	}
	return img.message(), nil
}

// archive is the files of an upload. Its index may come last, so all are stored first.
type archive struct {
	store *cas.Store
	files map[string]cas.Entry
	links map[string]string
	blobs map[digest.Digest]cas.Entry
}

func (j *job) readArchive(ctx context.Context, data io.Reader) (*archive, error) {
	plain, done, err := decompress(data)
	if err != nil {
		return nil, err
	}
	defer done()
	a := &archive{store: j.store.cas, files: map[string]cas.Entry{}, links: map[string]string{}, blobs: map[digest.Digest]cas.Entry{}}
	var read atomic.Int64
	r := tar.NewReader(j.metered(ctx, plain, &read))
	content := readerFunc(func(p []byte) (int, error) {
		n, err := r.Read(p)
		return n, archiveError(err)
	})
	for range maxArchiveEntries {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return a, nil
		} else if err != nil {
			return nil, archiveError(err)
		}
		if len(h.Name) > maxArchivePath || len(h.Linkname) > maxArchivePath {
			return nil, invalidf("the archive has a path of more than %d bytes", maxArchivePath)
		}
		switch name := path.Clean("/" + h.Name); h.Typeflag {
		case tar.TypeReg:
			blob, err := j.put(ctx, content, "")
			if err != nil {
				return nil, err
			}
			a.files[name], a.blobs[digestOf(blob)] = blob, blob
		case tar.TypeSymlink:
			a.links[name] = path.Join(path.Dir(name), h.Linkname)
		case tar.TypeLink:
			a.links[name] = path.Clean("/" + h.Linkname)
		}
	}
	return nil, invalidf("the archive has more than %d entries", maxArchiveEntries)
}

// archiveError separates the faults of an archive from those of its source.
func archiveError(err error) error {
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return invalid("the archive is incomplete, or not a tar archive")
	case err != nil && strings.HasPrefix(err.Error(), "archive/tar:"):
		return invalid("it is not a tar archive")
	}
	return err
}

func (a *archive) file(name string) (cas.Entry, error) {
	name = path.Clean("/" + name)
	if blob, ok := a.files[cmp.Or(a.links[name], name)]; ok {
		return blob, nil
	}
	return cas.Entry{}, invalidf("the archive has no file %.200q", name[1:])
}

func (a *archive) decode(ctx context.Context, name, what string, into any) (raw []byte, err error) {
	blob, err := a.file(name)
	if err != nil {
		return nil, err
	}
	if raw, err = readBlob(ctx, a.store, blob, what); err != nil {
		return nil, err
	}
	return raw, decode(raw, what, into)
}

// contents returns the archive's image and its name, which may be empty.
func (a *archive) contents(ctx context.Context) (contents, string, error) {
	if _, err := a.file(ocispec.ImageIndexFile); err == nil {
		return a.oci(ctx)
	}
	if _, err := a.file("manifest.json"); err == nil {
		return a.docker(ctx)
	}
	return contents{}, "", invalid("the archive has neither index.json nor manifest.json, as docker save and podman save write them")
}

const severalImages = invalid("the archive has several images, and an upload takes one")

func (a *archive) oci(ctx context.Context) (c contents, name string, err error) {
	var index document
	raw, err := a.decode(ctx, ocispec.ImageIndexFile, "index", &index)
	if err != nil {
		return c, "", err
	}
	if len(index.Manifests) == 0 {
		return c, "", invalid("its index lists no image")
	}
	first := index.Manifests[0]
	for _, m := range index.Manifests {
		if m.Platform == nil && m.Digest != first.Digest {
			return c, "", severalImages
		}
	}
	// The standard annotation may be only a tag, such as "latest".
	if name = first.Annotations[ocispec.AnnotationRefName]; !strings.ContainsAny(name, ":/") {
		name = ""
	}
	c, err = resolve(raw, blobFetcher(ctx, a.store, a.blobs))
	return c, cmp.Or(first.Annotations[containerdNameKey], name), err
}

// docker reads the format of docker save, which has no manifest for the image, and makes one.
func (a *archive) docker(ctx context.Context) (c contents, name string, err error) {
	var images []struct {
		Config           string
		RepoTags, Layers []string
	}
	if _, err := a.decode(ctx, "manifest.json", "manifest", &images); err != nil {
		return c, "", err
	}
	if len(images) == 0 {
		return c, "", invalid("its manifest lists no image")
	} else if len(images) > 1 {
		return c, "", severalImages
	}
	m := document{SchemaVersion: 2, MediaType: ocispec.MediaTypeImageManifest}
	for i, file := range append([]string{images[0].Config}, images[0].Layers...) {
		blob, err := a.file(file)
		if err != nil {
			return c, "", err
		}
		d := ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayer, Digest: digestOf(blob), Size: blob.Size}
		if i == 0 {
			m.Config, m.Config.MediaType = d, ocispec.MediaTypeImageConfig
		} else {
			m.Layers = append(m.Layers, d)
		}
	}
	raw, err := json.Marshal(m)
	if err == nil {
		c, err = resolve(raw, blobFetcher(ctx, a.store, a.blobs))
	}
	if err == nil {
		err = a.checkLayers(ctx, c)
	}
	return c, cmp.Or(images[0].RepoTags...), err
}

// checkLayers compares uncompressed layers with the configuration, a Docker archive's only checksum.
func (a *archive) checkLayers(ctx context.Context, c contents) error {
	for i, l := range c.manifest.Layers {
		if want := c.config.RootFS.DiffIDs[i]; l.Digest != want {
			file, err := a.store.OpenFile(ctx, a.blobs[l.Digest])
			if err != nil {
				return err
			}
			magic := make([]byte, len(zstdMagic))
			_, _ = io.ReadFull(file, magic) // a short layer is not compressed
			if _ = file.Close(); !bytes.HasPrefix(magic, []byte(gzipMagic)) && string(magic) != zstdMagic {
				return invalidf("the layer %.100q has the digest %s", want, l.Digest)
			}
		}
	}
	return nil
}
