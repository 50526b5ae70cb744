package instanceio

import (
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// CachePrefix begins the names under which builds cache their steps.
const CachePrefix = "build-cache:"

// WithoutCache removes those names from images, and the images that have no other.
func WithoutCache(images []*skerryv1.Image) []*skerryv1.Image {
	return slices.DeleteFunc(images, func(m *skerryv1.Image) bool {
		named := len(m.Names) > 0
		m.Names = slices.DeleteFunc(m.Names, func(name string) bool { return strings.HasPrefix(name, CachePrefix) })
		return named && len(m.Names) == 0
	})
}
