package templates

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/google/uuid"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/lazyre"
)

const (
	// namespace keeps templates apart from an agent's other images.
	namespace  = "e2b/"
	defaultTag = "default"
	maxName    = 128
	maxTags    = 100
)

// These are what both E2B and an image's name allow.
var (
	nameSyntax = lazyre.New(`^[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*$`)
	tagSyntax  = lazyre.New(`^[a-z0-9_][a-z0-9_.-]*$`)
)

// name is a template's name, which is also its id.
type name string

// parseName parses NAME, NAME:TAG or NAME:BUILD. As in E2B, case does not matter.
func parseName(field, text string) (_ name, tag string, _ error) {
	n, tag, tagged := strings.Cut(strings.ToLower(strings.TrimSpace(text)), ":")
	if len(n) > maxName || !nameSyntax.MatchString(n) {
		return "", "", protocol.Errorf(http.StatusBadRequest, "%s: %.200q is not a template's name; use up to %d letters and digits, with -, _ or . between them", field, n, maxName)
	}
	if tagged {
		return name(n), tag, checkTag(field, tag)
	}
	return name(n), "", nil
}

func checkTag(field, tag string) error {
	if len(tag) > maxName || !tagSyntax.MatchString(tag) {
		return protocol.Errorf(http.StatusBadRequest, "%s: %.200q is not a tag; use up to %d letters, digits, -, _ and ., and start with a letter or digit", field, tag, maxName)
	}
	return nil
}

// parseTags returns the distinct tags that a request gives.
func parseTags(texts []string) (tags []string, _ error) {
	if len(texts) > maxTags {
		return nil, protocol.Errorf(http.StatusBadRequest, "tags: there are more than %d; send fewer", maxTags)
	}
	for _, text := range texts {
		tag := strings.ToLower(strings.TrimSpace(text))
		if err := checkTag("tags", tag); err != nil {
			return nil, err
		}
		if isBuildID(tag) {
			return nil, protocol.Errorf(http.StatusBadRequest, "tags: %q has the form of a build's id; choose another tag", tag)
		}
		if !slices.Contains(tags, tag) {
			tags = append(tags, tag)
		}
	}
	return tags, nil
}

// parseTarget returns the template and the tags of a new build or snapshot.
func parseTarget(text string, more []string) (name, []string, error) {
	n, tag, err := parseName("name", text)
	if err != nil {
		return "", nil, err
	}
	if tag != "" || len(more) == 0 {
		more = append([]string{cmp.Or(tag, defaultTag)}, more...)
	}
	tags, err := parseTags(more)
	return n, tags, err
}

func isBuildID(text string) bool {
	id, err := uuid.Parse(text)
	return err == nil && id.String() == text
}

// tagged is the prefix of the image names that are the template's tags.
func (n name) tagged() string { return namespace + string(n) + ":" }

// cached is the prefix of the names of its builds, which can be evicted.
func (n name) cached() string {
	return fmt.Sprintf("%se2b.%.16x.", instanceio.CachePrefix, sha256.Sum256([]byte(n)))
}

// image returns the image name of a tag or build.
func (n name) image(tag string) string {
	if isBuildID(tag) {
		return n.cached() + "image." + tag
	}
	return n.tagged() + cmp.Or(tag, defaultTag)
}
