package images

import (
	"cmp"
	"slices"
	"strings"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Location says where an image is. It is not changed after it is returned.
type Location struct {
	// Image has the ID, owner and architecture of the one that got the name last. It is nil if no runner has one.
	Image *skerryv1.Image
	// Holders maps runners that have it to the architecture of one of their copies. See Index.Locate.
	Holders map[string]string
	// Incomplete has the holders that load it on demand.
	Incomplete map[string]bool
	// Pullable says that the name is a registry's, which may have other architectures.
	Pullable bool
	// Variants has all of those. It is empty if they are not known.
	Variants []string

	// name is normalized.
	name string
	// current has the name's image for each architecture. It is incomplete only if all copies are.
	current map[string]*indexedImage
	// outdated are runners on which the name means an older image.
	outdated []string
	older    Responses
	seen     []sighting
	// wanted is the argument of For.
	wanted []string
}

// sighting is what a name means on one runner.
type sighting struct {
	runner string
	image  *indexedImage
	given  time.Time
}

// newest prefers the agent's own image to a registry's, and then the one that was named
// last. A registry's tag has one image for each architecture.
func newest(name string, seen []sighting) Location {
	at := Location{name: name, seen: seen, Holders: make(map[string]string, len(seen)), Incomplete: map[string]bool{}, current: map[string]*indexedImage{}}
	slices.SortStableFunc(seen, func(a, b sighting) int {
		return cmp.Or(strings.Compare(b.image.agent, a.image.agent), b.given.Compare(a.given))
	})
	if len(seen) > 0 {
		first := seen[0].image
		at.Image = &skerryv1.Image{Id: first.id, Agent: first.agent, Architecture: first.architecture}
	}
	at.Pullable = at.Image.GetAgent() == "" && !isID(name)
	if at.Pullable {
		at.Variants = variantsOf(name, seen)
	}
	for _, s := range seen {
		architecture := s.image.architecture
		if at.current[architecture] == nil && (at.Pullable || s.image.id == at.Image.GetId()) {
			at.current[architecture] = s.image
		}
		img := at.current[architecture]
		if img == nil || img.id != s.image.id {
			at.outdated = append(at.outdated, s.runner)
			continue
		}
		at.Holders[s.runner] = architecture
		if s.image.incomplete {
			at.Incomplete[s.runner] = true
		} else if img.incomplete {
			at.current[architecture] = s.image
		}
	}
	return at
}

// hasWhole reports whether a runner has all of the image.
func (at Location) hasWhole(runner string) bool {
	return in(at.Holders)(runner) && !at.Incomplete[runner]
}

// imageFor returns the image of an architecture, or nil. Only a registry's name has several.
func (at Location) imageFor(architecture string) *indexedImage {
	if at.Pullable && architecture != "" {
		return at.current[architecture]
	}
	return at.image()
}

// image returns the one that got the name last, or nil.
func (at Location) image() *indexedImage { return at.current[at.Image.GetArchitecture()] }

// NeedsLayerTrees reports whether a runner that cannot read layer trees has no way to get the image.
func (at Location) NeedsLayerTrees(runner, architecture string) bool {
	if at.name == "" || at.Pullable && in(at.older.pullers)(runner) {
		return false
	}
	img := at.imageFor(architecture)
	if img == nil {
		return len(at.older.pullers) == 0
	}
	return img.trees && !slices.ContainsFunc(at.older.seen, func(s sighting) bool { return s.image.id == img.id })
}

func isID(ref string) bool { return strings.HasPrefix(ref, "sha256:") }
