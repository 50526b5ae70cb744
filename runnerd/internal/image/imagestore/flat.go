package imagestore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"sync"
	"time"

	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// flatSuffix follows the image's ID in the names of its flat trees.
	flatSuffix = "-flat"
	// admitPause is the time between checks of the free space during a copy.
	admitPause = 20 * time.Millisecond
)

// linksIntoLayers reports whether an earlier version made this flat tree.
func (t tree) linksIntoLayers() bool {
	return strings.Contains(t.name, "-") && !strings.Contains(t.name, flatSuffix)
}

// Flat is Use for a read-only root: one directory with the whole image, and with mount
// points for dirs and files. Only the daemon's user can reach the directory by its path.
// The first call for an image copies its files, and other mount points then cost only links.
func (s *Store) Flat(ctx context.Context, agent, ref, holder string, dirs, files []string) (dir string, image *skerryv1.Image, err error) {
	u, err := s.Use(ctx, agent, ref, holder)
	if err != nil {
		return "", nil, err
	}
	if u.Image.GetHostSystem() {
		return "", nil, problem.Invalid(fieldImage, "start an instance from it", "%.200q has only the HOME and /tmp of an instance", ref)
	}
	defer func() {
		if err == nil {
			s.Guard.flats.Store(holder, flatUse{dir, time.Now()})
		}
	}()
	began := time.Now()
	name := strings.TrimPrefix(u.Image.GetId(), "sha256:") + flatSuffix
	merged, err := s.trees.ensure(ctx, name, func(to *target) (string, layer.Size, error) {
		size, err := s.merge(ctx, agent, to.host, to.dir, u.Lower)
		return name, size, s.Guard.copiedWhole(u.Lower, began, err)
	})
	if err != nil || len(dirs)+len(files) == 0 {
		return merged, u.Image, explain(fieldImage, err)
	}
	began = time.Now()
	name += fmt.Sprintf("-%.8x", sha256.Sum256(fmt.Appendf(nil, "%q %q", dirs, files)))
	dir, err = s.trees.ensure(ctx, name, func(to *target) (string, layer.Size, error) {
		err := to.host.Flatten(ctx, to.dir, []string{merged}, dirs, files)
		return name, layer.Size{}, s.Guard.copiedWhole([]string{merged}, began, err)
	})
	return dir, u.Image, explain(fieldImage, err)
}

// merge stops when the disk is nearly full.
func (s *Store) merge(ctx context.Context, agent string, h layer.Host, dir string, lower []string) (layer.Size, error) {
	if err := s.evictor.admit(ctx, agent); err != nil {
		return layer.Size{}, err
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watching.Go(func() {
		for pause.For(ctx, admitPause) {
			if err := s.evictor.admit(ctx, agent); err != nil {
				cancel(err)
			}
		}
	})
	size, err := h.Merge(ctx, dir, lower)
	return size, cmp.Or(context.Cause(ctx), err)
}
