package imagestore

import (
	"context"
	"errors"
	"slices"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/image/loan"
)

// turn waits until no other copy or unpacking of the image runs.
func (l *borrowed) turn(ctx context.Context) (done func(), _ error) {
	select {
	case l.working <- struct{}{}:
		return func() { <-l.working }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// pace precedes each step of that work. Unless somebody waits for it, it leaves the last of the disk to the tasks.
func (l *borrowed) pace(ctx context.Context) error {
	v := l.store.evictor
	hurry := func() bool { return l.urgent() || v.trees.waiting.Load() > 0 } // another image can need the same layer
	if err := l.Pacer.Yield(ctx, hurry); err != nil {
		return err
	}
	if !l.urgent() && v.cfg.LowOnSpace(ctx) {
		v.request()
		return unix.ENOSPC
	}
	return v.cfg.Admit(ctx, "")
}

// checkSpace refuses background work that would fill the disk in vain. It counts what can be evicted as free.
func (l *borrowed) checkSpace(need int64) error {
	s := l.store
	var fs unix.Statfs_t
	if l.urgent() || s.cas.Statfs(s.cfg.Probe.Dir, &fs) != nil {
		return nil //nolint:nilerr // each step checks again
	}
	if int64(fs.Bavail)*fs.Bsize+s.evictor.census().cached() < need {
		return unix.ENOSPC
	}
	return nil
}

// copyRest makes the image complete, unless it is.
func (l *borrowed) copyRest(ctx context.Context, from *skerryv1.ImageLender) (route string, _ error) {
	s := l.store
	tree, err := cas.ParseDigest(from.GetTree())
	if err != nil {
		return "", problem.Invalid("lender.tree", "call through a coordinator", "is not a digest")
	}
	done, err := l.turn(ctx)
	if err != nil {
		return "", err
	}
	defer done()
	img := s.catalog.copyOf(l.id, false)
	if img == nil {
		return "", nil
	}
	err = s.working(ctx, "", func(j *job) error {
		s.catalog.byID(l.id, j.holder)
		if err := l.checkSpace(int64(img.fixed.GetSizeBytes())); err != nil {
			return err
		}
		remote := s.cfg.Dial(from.GetSource)
		defer remote.Close()
		if route, err = remote.Copy(ctx, tree, l.pace); err != nil {
			return err
		}
		whole, err := readImage(ctx, s.cas, tree)
		if err != nil {
			return err
		}
		if whole.id != l.id || whole.Loan != nil {
			return errOtherImage
		}
		return s.catalog.complete(ctx, whole)
	})
	return route, err
}

// complete copies from the image's own lenders, without a turn from the coordinator.
func (l *borrowed) complete(ctx context.Context) error {
	err := l.Patience.Persist(ctx, func() error {
		if l.store.catalog.copyOf(l.id, false) == nil {
			return nil
		}
		return l.Lenders.Any(ctx, func(from *loan.Lender) error {
			_, err := l.copyRest(ctx, from.Offer())
			return err
		})
	})
	if err == nil || ctx.Err() != nil || problem.Of(explain("", err)).GetReason() == problem.LimitExceeded {
		return err
	}
	l.store.log.WarnContext(ctx, "an image cannot be completed", "image", l.id, "lenders", l.Lenders.Names(), "err", err)
	return problem.New(connect.CodeUnavailable, problem.UpstreamFailed, "repeat the call when a runner with the image is up",
		"the image is incomplete on this runner, and no other runner or registry has sent the rest").Retry()
}

// unpack ends the loan of a complete image. It verifies the layers' diff ids, for which the lenders' word had to do so far.
func (l *borrowed) unpack(ctx context.Context) error {
	s := l.store
	done, err := l.turn(ctx)
	if err != nil {
		return err
	}
	defer done()
	holder, release := s.holds.temporary()
	defer release()
	img := s.catalog.byID(l.id, holder)
	if img == nil || img.Loan != nil || !s.Borrower.mounts.awaitsOutcome(l.id) {
		return nil
	}
	var outcome ondemand.Outcome
	outcome.Layers, err = l.unpackLayers(ctx, img, holder)
	if errors.Is(err, cas.ErrCorrupt) {
		s.log.ErrorContext(ctx, "an image that was loaded on demand is damaged", "image", l.id, "err", err)
		outcome = ondemand.Outcome{Wrong: true}
	} else if err != nil {
		return err
	}
	s.log.InfoContext(ctx, "image no longer loads on demand", "image", l.id)
	return s.Borrower.mounts.conclude(l.id, outcome)
}

func (l *borrowed) unpackLayers(ctx context.Context, img *image, holder string) ([]string, error) {
	s, j := l.store, l.store.newJob("", holder)
	if err := l.pace(ctx); err != nil {
		return nil, err
	}
	a, err := s.trees.area(ctx)
	if err != nil {
		return nil, err
	}
	var need, total int64
	for _, d := range img.layers {
		size := max(img.blobs[d].size, img.blobs[d].expanded)
		total += size
		if j.holdUnpacked(a, img.blobs[d]) == "" {
			need += size
		}
	}
	if err := l.checkSpace(need); err != nil {
		return nil, err
	}
	j.pace = l.pace
	layers, err := j.unpack(ctx, img)
	if err != nil {
		return nil, err
	}
	if err := s.Borrower.mounts.verify(ctx, img); err != nil {
		return nil, err
	}
	lower, err := s.trees.withInherited(ctx, img.id, slices.Clone(layers))
	if err != nil || !l.flat.Load() || l.urgent() {
		return layers, err
	}
	if err := l.checkSpace(total); err != nil {
		return nil, err
	}
	_, err = s.flats.merged(ctx, "", img.id, lower) // or the next command would wait for it
	return layers, err
}
