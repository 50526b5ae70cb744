package containerd

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/containerd/continuity/fs"
	"github.com/opencontainers/runtime-spec/specs-go"
)

// mountPoint is a mount destination that only some executions have, such as a
// driver's directory. runc cannot create it in a read-only root.
type mountPoint struct {
	Path string
	File bool
}

// extraPoints returns the destinations in the root file system that the
// configuration does not provide.
func (b *Backend) extraPoints(mounts []specs.Mount) []mountPoint {
	var points []mountPoint
	for i, m := range mounts {
		nested := slices.ContainsFunc(mounts[:i], func(outer specs.Mount) bool {
			return strings.HasPrefix(m.Destination+"/", outer.Destination+"/")
		})
		if nested || m.Destination == b.config.Init || slices.Contains(b.config.MountPoints, m.Destination) {
			continue
		}
		info, err := os.Stat(m.Source) // runc reports a missing source
		points = append(points, mountPoint{Path: m.Destination, File: m.Type == "bind" && err == nil && !info.IsDir()})
	}
	slices.SortFunc(points, func(a, b mountPoint) int { return strings.Compare(a.Path, b.Path) })
	return points
}

// createPoints follows the image's symlinks within the image, as runc does.
// Replacing one such as /lib would break the image.
func createPoints(root *os.Root, points []mountPoint) error {
	for _, p := range points {
		resolved, err := fs.RootPath(root.Name(), p.Path)
		if err == nil {
			if name := strings.TrimPrefix(resolved, root.Name()); p.File {
				err = replaceFile(root, name, "")
			} else {
				err = makeDir(root, name)
			}
		}
		if err != nil {
			return fmt.Errorf("mount point %s: %w", p.Path, err)
		}
	}
	return nil
}
