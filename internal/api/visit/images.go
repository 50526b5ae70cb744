package visit

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// imagePrefix begins the keys of SettingsReport.content that have the digest of one of containerd's images.
// A report lacks the key if the runner does not know the digest, and then only the names are compared.
const imagePrefix = "image "

const (
	// DefaultImageKey stands for the image of commands that select none.
	DefaultImageKey = imagePrefix + "sandbox.containerd.image"
	// ListedImagePrefix precedes the name of an image in sandbox.images.
	ListedImagePrefix = imagePrefix + "sandbox.images "
)

// OtherDefaultImage reports whether two runners are known to have different default images, even under one name.
func OtherDefaultImage(a, b *skerryv1.SettingsReport) bool {
	return bothDiffer(a.GetContent(), b.GetContent(), DefaultImageKey)
}

// otherImage is the obstacle of a tag that means another image on each runner.
func (c Command) otherImage(home *skerryv1.HomeTerms, there map[string]string) string {
	for _, key := range slices.Sorted(maps.Keys(home.GetContent())) {
		if !bothDiffer(home.GetContent(), there, key) || !c.observes(key, home.GetSettings()) {
			continue
		}
		if key == DefaultImageKey {
			return fmt.Sprintf("its default image is not that of %s; an admin can give sandbox.containerd.image the same digest on both runners", home.GetRunner())
		}
		if name, listed := strings.CutPrefix(key, ListedImagePrefix); listed {
			return fmt.Sprintf("its image %s may not be that of %s; an admin can list it by digest in sandbox.images", name, home.GetRunner())
		}
	}
	return ""
}
