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
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/proto/problem"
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

// Flat is Use for a read-only root: Lower is one directory with the whole image, and with mount
// points for dirs and files. Only the daemon's user can reach the directory by its path.
// The first call for a complete image copies its files, and other mount points then cost only links.
func (s *Store) Flat(ctx context.Context, agent, ref, holder string, dirs, files []string) (Unpacked, error) {
	u, err := s.Use(ctx, agent, ref, holder)
	switch {
	case err != nil:
		return u, err
	case u.Image.GetHostSystem():
		return u, problem.Invalid(fieldImage, "start an instance from it", "%.200q has only the HOME and /tmp of an instance", ref)
	case u.OnDemand != nil:
		u.OnDemand.Flat = &ondemand.MountPoints{Dirs: dirs, Files: files}
		if l := s.Borrower.find(u.Image.GetId()); l != nil {
			l.flat.Store(true)
		}
	default:
		dir, err := s.flats.flatten(ctx, agent, u, dirs, files)
		if err != nil {
			return u, explain(fieldImage, err)
		}
		u.Lower = []string{dir}
	}
	s.Guard.flats.Store(holder, flatUse{u.Lower[0], time.Now()})
	return u, nil
}

func flatName(id string) string { return strings.TrimPrefix(id, "sha256:") + flatSuffix }

// flattener makes the flat trees of unpacked images.
type flattener struct {
	trees   *trees
	evictor *evictor
	guard   *Guard
}

func (f flattener) flatten(ctx context.Context, agent string, u Unpacked, dirs, files []string) (string, error) {
	merged, err := f.merged(ctx, agent, u.Image.GetId(), u.Lower)
	if err != nil || len(dirs)+len(files) == 0 {
		return merged, err
	}
	began := time.Now()
	name := flatName(u.Image.GetId()) + fmt.Sprintf("-%.8x", sha256.Sum256(fmt.Appendf(nil, "%q %q", dirs, files)))
	return f.trees.ensure(ctx, name, func(to *target) (string, layer.Size, error) {
		err := to.host.Flatten(ctx, to.dir, []string{merged}, dirs, files)
		return name, layer.Size{}, f.guard.copiedWhole([]string{merged}, began, err)
	})
}

// merged returns the flat tree without mount points.
func (f flattener) merged(ctx context.Context, agent, id string, lower []string) (string, error) {
	began := time.Now()
	return f.trees.ensure(ctx, flatName(id), func(to *target) (string, layer.Size, error) {
		size, err := f.whileAdmitted(ctx, agent, func(ctx context.Context) (layer.Size, error) { return to.host.Merge(ctx, to.dir, lower) })
		return flatName(id), size, f.guard.copiedWhole(lower, began, err)
	})
}

// whileAdmitted stops a copy when the disk is nearly full.
func (f flattener) whileAdmitted(ctx context.Context, agent string, write func(context.Context) (layer.Size, error)) (layer.Size, error) {
	if err := f.evictor.cfg.Admit(ctx, agent); err != nil {
		return layer.Size{}, err
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watching.Go(func() {
		for pause.For(ctx, admitPause) {
			if err := f.evictor.cfg.Admit(ctx, agent); err != nil {
				cancel(err)
			}
		}
	})
	size, err := write(ctx)
	return size, cmp.Or(context.Cause(ctx), err)
}
