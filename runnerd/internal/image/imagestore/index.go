package imagestore

import (
	"cmp"
	"runtime"
	"slices"
	"strings"

	"connectrpc.com/connect"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/internal/api/platform"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/image/emulation"
)

const emptyIndex = invalid("its index lists no image")

// preference has architectures, the best one first.
type preference []string

// selectImage follows indexes from the document raw to the image that fits best.
func (p preference) selectImage(raw []byte, fetch fetcher) (contents, error) {
	var listed []ocispec.Descriptor
	for range maxIndexDepth + 1 {
		var index document
		if err := decode(raw, "manifest", &index); err != nil {
			return contents{}, err
		}
		if len(index.Manifests) == 0 {
			c, err := resolve(raw, fetch)
			if err != nil {
				return c, err
			}
			c.variants = variantsOf(append(listed, ocispec.Descriptor{Platform: &c.config.Platform}))
			return c, p.check(c)
		}
		images := p.candidates(index.Manifests)
		if len(images) == 0 {
			return contents{}, emptyIndex
		}
		listed = append(listed, images...)
		chosen, err := p.choose(images)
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
func (p preference) candidates(manifests []ocispec.Descriptor) []ocispec.Descriptor {
	images := slices.DeleteFunc(slices.Clone(manifests), isAttachment)
	slices.SortStableFunc(images, func(a, b ocispec.Descriptor) int { return cmp.Compare(p.rank(a), p.rank(b)) })
	return images
}

// isAttachment reports whether an entry describes an image, as attestations and signatures do.
func isAttachment(m ocispec.Descriptor) bool {
	imageTypes := []string{"", ocispec.MediaTypeImageConfig, "application/vnd.docker.container.image.v1+json"}
	return m.Annotations["io.containerd.manifest.subject"] != "" || m.Annotations["vnd.docker.reference.type"] == "attestation-manifest" ||
		m.Platform != nil && m.Platform.OS == "unknown" || m.Platform == nil && !slices.Contains(imageTypes, m.ArtifactType)
}

// rank is lowest for the best entry. Within an architecture, it prefers the level that every CPU runs.
// An entry without a platform follows those of the first architecture.
func (p preference) rank(m ocispec.Descriptor) int {
	const ranksEach = 3
	switch {
	case m.Platform == nil:
		return ranksEach - 1
	case !p.accepts(*m.Platform):
		return ranksEach * len(p)
	}
	first := ranksEach * slices.Index(p, m.Platform.Architecture)
	if slices.Contains([]string{"", "v1", "8", "v8", "v8.0"}, m.Platform.Variant) {
		return first
	}
	return first + 1
}

func (p preference) choose(manifests []ocispec.Descriptor) (ocispec.Descriptor, error) {
	var others []string
	for _, m := range manifests {
		if m.Platform == nil || p.accepts(*m.Platform) {
			return m, nil
		}
		if name := platformName(*m.Platform); !slices.Contains(others, name) {
			others = append(others, name)
		}
	}
	return ocispec.Descriptor{}, p.refusal(strings.Join(others, ", "))
}

func (p preference) accepts(has ocispec.Platform) bool {
	return has.OS == "linux" && slices.Contains(p, has.Architecture)
}

func (p preference) check(c contents) error {
	if !p.accepts(c.config.Platform) {
		return p.refusal(platformName(c.config.Platform))
	}
	return nil
}

func (p preference) refusal(platforms string) error {
	if p[0] == runtime.GOARCH {
		return emulation.Refusal(platforms)
	}
	return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use another image or platform", "the image is for %.200q, not for linux/%s", platforms, p[0])
}

func platformName(p ocispec.Platform) string { return p.OS + "/" + p.Architecture }

// variantsOf returns the known architectures of an index's entries.
func variantsOf(manifests []ocispec.Descriptor) []string {
	return slices.DeleteFunc(platform.Known(), func(architecture string) bool {
		return !slices.ContainsFunc(manifests, func(m ocispec.Descriptor) bool {
			return m.Platform != nil && preference{architecture}.accepts(*m.Platform)
		})
	})
}
