package imagestore

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/internal/linux/layer"
)

// inheritedSuffix follows an image's ID in the name of the tree that layer.Host.Inherit makes.
const inheritedSuffix = ".dirs"

// withInherited puts that tree on top of an image's layers, if they need it. The caller holds the image.
func (t *trees) withInherited(ctx context.Context, imageID string, lower []string) ([]string, error) {
	if len(lower) < 2 || !slices.ContainsFunc(lower[:len(lower)-1], layer.HasImplied) {
		return lower, nil
	}
	name := strings.TrimPrefix(imageID, "sha256:") + inheritedSuffix
	top, err := t.ensure(ctx, name, func(to *target) (string, layer.Size, error) {
		size, err := to.host.Inherit(ctx, to.dir, lower)
		return name, size, err
	})
	if err != nil {
		return nil, err
	}
	if entries, err := os.ReadDir(top); len(entries) == 0 {
		return lower, err
	}
	return slices.Insert(lower, 0, top), nil
}

// topDirs returns how many directories of a root stand for the top n layers of its image.
func topDirs(root layer.Root, n int) int {
	if n > 0 && strings.HasSuffix(filepath.Dir(root.Lower[0]), inheritedSuffix) {
		return n + 1
	}
	return n
}
