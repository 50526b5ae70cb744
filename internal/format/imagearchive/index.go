// Package imagearchive writes images as docker save does: an OCI layout that also has Docker's manifest.json.
//
// The index comes before the blobs. A reader therefore learns from the start of a stream which images
// follow, and an archive that was cut off lacks a blob that it lists.
package imagearchive

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"io"
	"slices"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

const (
	dockerIndexFile = "manifest.json"
	// fullNameKey is the annotation in which Docker and containerd expect an image's whole name.
	fullNameKey   = "io.containerd.image.name"
	maxIndexBytes = 1 << 20
)

// Image is an entry of manifest.json, with the descriptor that index.json has for it.
type Image struct {
	Manifest ocispec.Descriptor `json:"-"`
	// Config and Layers are paths in the archive. The lowest layer comes first.
	Config   string
	RepoTags []string
	Layers   []string
}

// Describe returns the image that has a manifest.
func Describe(manifest []byte) (Image, error) {
	m := ocispec.Manifest{MediaType: ocispec.MediaTypeImageManifest}
	if err := json.Unmarshal(manifest, &m); err != nil {
		return Image{}, err
	}
	image := Image{Manifest: Descriptor(m.MediaType, manifest), Config: blobPath(m.Config.Digest)}
	for _, layer := range m.Layers {
		image.Layers = append(image.Layers, blobPath(layer.Digest))
	}
	return image, nil
}

// Descriptor describes a document.
func Descriptor(mediaType string, data []byte) ocispec.Descriptor {
	return ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
}

// ociIndex has one entry for each name, and for each image without a name.
func ociIndex(images []Image) (ocispec.Index, error) {
	index := ocispec.Index{MediaType: ocispec.MediaTypeImageIndex}
	index.SchemaVersion = 2
	for _, image := range images {
		entry := image.Manifest
		entry.Annotations = nil
		if len(image.RepoTags) == 0 {
			index.Manifests = append(index.Manifests, entry)
		}
		for _, name := range image.RepoTags {
			full, err := reference.ParseDockerRef(name)
			if err != nil {
				return index, err
			}
			entry.Annotations = map[string]string{fullNameKey: full.String()}
			if tagged, ok := full.(reference.Tagged); ok {
				entry.Annotations[ocispec.AnnotationRefName] = tagged.Tag()
			}
			index.Manifests = append(index.Manifests, entry)
		}
	}
	return index, nil
}

// ErrNoIndex says that an archive does not start as those of a Writer do.
var ErrNoIndex = errors.New("the archive does not start with its index")

// ReadIndex reads the start of an archive, and returns at least one image.
func ReadIndex(archive io.Reader) ([]Image, error) {
	var index ocispec.Index
	var images []Image
	r := tar.NewReader(archive)
	if err := readDocument(r, ocispec.ImageIndexFile, &index); err != nil {
		return nil, err
	}
	if err := readDocument(r, dockerIndexFile, &images); err != nil {
		return nil, err
	}
	manifests := slices.CompactFunc(index.Manifests, func(a, b ocispec.Descriptor) bool { return a.Digest == b.Digest })
	if len(images) == 0 || len(images) != len(manifests) {
		return nil, ErrNoIndex
	}
	for i := range images {
		images[i].Manifest = manifests[i]
	}
	return images, nil
}

func readDocument(r *tar.Reader, name string, into any) error {
	h, err := r.Next()
	if err != nil {
		return err
	}
	if h.Name != name || h.Size > maxIndexBytes {
		return ErrNoIndex
	}
	return json.NewDecoder(r).Decode(into)
}
