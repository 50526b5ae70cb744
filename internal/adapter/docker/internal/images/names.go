package images

import (
	"net/http"
	"slices"
	"strings"

	"github.com/distribution/reference"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	idPrefix      = "sha256:"
	shortIDLength = 12
)

func shortID(id string) string {
	id = strings.TrimPrefix(id, idPrefix)
	return id[:min(len(id), shortIDLength)]
}

func isShortID(text string) bool {
	return len(text) >= shortIDLength && strings.Trim(text, hexDigits) == ""
}

// familiar returns a name as Docker shows it: with a tag or a digest, and without the default registry.
func familiar(name string) (string, error) {
	named, err := reference.ParseDockerRef(name)
	if err != nil {
		return "", protocol.Errorf(http.StatusBadRequest, "%.200v: %.200q; use NAME or NAME:TAG", err, name)
	}
	return reference.FamiliarString(named), nil
}

// repository removes the tag and the digest.
func repository(name string) string {
	name, _, _ = strings.Cut(name, "@")
	if i := strings.LastIndexByte(name, ':'); i > strings.LastIndexByte(name, '/') {
		return name[:i]
	}
	return name
}

// withTag returns a familiar name. tag may be a digest, or empty to keep that of the name.
func withTag(name, tag string) (string, error) {
	if strings.Contains(tag, ":") {
		name = repository(name) + "@" + tag
	} else if tag != "" {
		name = repository(name) + ":" + tag
	}
	return familiar(name)
}

// newName is withTag for a name that a client gives to an image.
func newName(name, tag string) (string, error) {
	name, err := withTag(name, tag)
	if isDigest(name) || isStep(name) || strings.HasPrefix(name, idPrefix) {
		return "", protocol.Errorf(http.StatusBadRequest, "%s has a digest or is reserved; use another NAME or NAME:TAG", name)
	}
	return name, err
}

func isDigest(name string) bool { return strings.Contains(name, "@") }

func isStep(name string) bool { return strings.HasPrefix(name, instanceio.CachePrefix) }

// ownNames leaves out the names of cached steps.
func ownNames(m *skerryv1.Image) []string { return slices.DeleteFunc(slices.Clone(m.Names), isStep) }

func repoTags(m *skerryv1.Image) []string {
	return append([]string{}, slices.DeleteFunc(ownNames(m), isDigest)...)
}

// repoDigests relies on an ID being the digest of a manifest.
func repoDigests(m *skerryv1.Image) []string {
	digests := []string{}
	for _, name := range ownNames(m) {
		if !isDigest(name) {
			name = repository(name) + "@" + m.Id
		}
		if m.Agent == "" && !slices.Contains(digests, name) {
			digests = append(digests, name)
		}
	}
	return digests
}
