package imagestore

import (
	"cmp"
	"slices"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

const emptyIndex = invalid("its index lists no image")

// selectImage follows indexes from the document raw to the image that fits this platform best.
func selectImage(raw []byte, fetch fetcher) (contents, error) {
	for range maxIndexDepth + 1 {
		var index document
		if err := decode(raw, "manifest", &index); err != nil {
			return contents{}, err
		}
		if len(index.Manifests) == 0 {
			return resolve(raw, fetch)
		}
		images := candidates(index.Manifests)
		if len(images) == 0 {
			return contents{}, emptyIndex
		}
		chosen, err := choose(images)
		if err != nil {
			return contents{}, err
		}
		raw, err = fetch.verified(chosen, "manifest")
		if err != nil {
			return contents{}, err
		}
	}
	return contents{}, invalid("its indexes are nested too deeply")
}

// candidates returns the images of an index, the best one first.
func candidates(manifests []ocispec.Descriptor) []ocispec.Descriptor {
	images := slices.DeleteFunc(slices.Clone(manifests), isAttachment)
	slices.SortStableFunc(images, func(a, b ocispec.Descriptor) int { return cmp.Compare(rank(a), rank(b)) })
	return images
}

// isAttachment reports whether an entry describes an image, as attestations and signatures do.
func isAttachment(m ocispec.Descriptor) bool {
	imageTypes := []string{"", ocispec.MediaTypeImageConfig, "application/vnd.docker.container.image.v1+json"}
	return m.Annotations["io.containerd.manifest.subject"] != "" || m.Annotations["vnd.docker.reference.type"] == "attestation-manifest" ||
		m.Platform != nil && m.Platform.OS == "unknown" || m.Platform == nil && !slices.Contains(imageTypes, m.ArtifactType)
}

// rank prefers the variant that every CPU of this architecture runs.
func rank(m ocispec.Descriptor) int {
	switch {
	case m.Platform == nil:
		return 2
	case !runsHere(*m.Platform):
		return 3
	case slices.Contains([]string{"", "v1", "8", "v8", "v8.0"}, m.Platform.Variant):
		return 0
	}
	return 1
}
