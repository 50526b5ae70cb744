package imagestore

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// spareShare limits what deletions leave behind. Discarded images and garbage may each take
// 1/spareShare of the spare space, so the next task has nearly all of it.
const spareShare = 10

// idleShare is the same for other idle steps. They may take more, because a slow build can still need one.
const idleShare = 2

// Delete implements DeleteImage for an owner, and returns the bytes that it has freed. Instances that use the image continue.
func (s *Space) Delete(ctx context.Context, owner string, req *skerryv1.DeleteImageRequest) (freed int64, err error) {
	cfg := s.evictor.cfg
	low := cfg.LowOnSpace(ctx)
	if freed, err = s.remove(ctx, owner, req); err != nil {
		return 0, explain(fieldImage, err)
	}
	garbage, _ := s.catalog.garbage.size()
	prunes, pressed := req.GetReclaim() || req.GetUnnamed(), low || garbage > cfg.Spare(ctx)/spareShare
	needed := prunes || pressed
	if !needed || !s.catalog.garbage.mayExist() {
		return freed, nil
	}
	done, err := s.awaitTurn(ctx)
	if err != nil {
		return freed, err
	}
	defer done()
	collected, err := s.catalog.garbage.collect(ctx, cfg.Reclaim)
	s.warn(ctx, err)
	return freed + collected, nil
}

func (s *Space) warn(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		s.evictor.log.WarnContext(ctx, "the space of a deleted image is not free yet", "err", err)
	}
}

// remove returns the size of the trees that it has removed.
func (s *Space) remove(ctx context.Context, owner string, req *skerryv1.DeleteImageRequest) (freed int64, err error) {
	v := s.evictor
	v.evicting.Lock()
	defer v.evicting.Unlock()
	before := v.trees.freed.Load()
	switch {
	case req.GetUnnamed():
		err = s.dropUnused(func(img *image) bool { return img.Agent == owner && img.evictable() })
	case req.GetImage() == "" && req.GetRelease():
		err = s.dropSteps(owner)
	case req.GetRelease():
		err = s.releasePulled(owner, req.GetImage())
	case req.GetImage() != "" || !req.GetReclaim():
		err = s.removeOne(ctx, owner, req)
	}
	if err != nil {
		return 0, err
	}
	if req.GetReclaim() || req.GetUnnamed() {
		user := userKey(owner)
		s.warn(ctx, s.dropUnused(func(img *image) bool {
			return img.Deleted || img.Agent == "" && img.isDiscarded() && img.soleUser() == user
		}))
	}
	s.warn(ctx, s.shrinkLeftovers(ctx, owner))
	s.warn(ctx, v.removeOrphans(v.life))
	return v.trees.freed.Load() - before, nil
}

func (s *Space) dropUnused(match func(*image) bool) error {
	e := s.evictor.newEviction()
	return e.dropAll(e.unused(match))
}

// dropSteps is for an agent at its quota. It drops the steps of deleted images, or else the idle ones.
func (s *Space) dropSteps(agent string) error {
	e := s.evictor.newEviction()
	steps := e.worthDropping(func(img *image) bool {
		return img.Agent == agent && (img.Deleted || img.isDiscarded() || img.outlivedContainer())
	})
	if len(steps) == 0 {
		steps = e.worthDropping(func(img *image) bool { return img.Agent == agent && s.isIdleStep(img) })
	}
	return e.dropAll(steps)
}

func (s *Space) removeOne(ctx context.Context, agent string, req *skerryv1.DeleteImageRequest) error {
	r, err := parseRef(req.GetImage(), fieldImage)
	if err != nil {
		return err
	}
	dropped, err := s.catalog.dropUnreadable(ctx, func(id, owner string) bool { return id == r.id && owner == agent })
	if dropped || err != nil {
		return err
	}
	meanings := s.catalog.meanings(agent, r)
	if len(meanings) == 0 {
		return notStored(fieldImage, req.GetImage())
	}
	defer s.catalog.releases.Add(1)
	for _, img := range meanings {
		if err := s.removeVariant(ctx, agent, r, img, req); err != nil {
			return err
		}
	}
	return nil
}

func (s *Space) removeVariant(ctx context.Context, agent string, r ref, img *image, req *skerryv1.DeleteImageRequest) error {
	r.architecture = img.fixed.GetArchitecture()
	if img.Agent != agent {
		return errShared(req.GetImage())
	}
	if err := s.catalog.delete(ctx, agent, r); err != nil {
		return err
	}
	if left := s.catalog.owned(agent, ref{id: img.id}); !img.isStep() && (left == nil || left.Deleted || left.hasOnlyCacheNames(stepDigits, forcedDigits)) {
		s.catalog.discardSteps(img)
		s.catalog.usage.setBuilt(agent, img.builtAt())
	}
	return nil
}

func errShared(text string) error {
	e := problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "leave it; it is evicted when it is unused, and an admin can delete it with shared (--shared)",
		"%.200q came from a registry, and all agents share it", text)
	e.Field = fieldImage
	return e
}

// releasePulled discards a registry's image, unless another agent may want it.
func (s *Space) releasePulled(agent, text string) error {
	r, err := parseRef(text, fieldImage)
	if err != nil {
		return err
	}
	variants := s.catalog.meanings("", r)
	if len(variants) == 0 {
		return notStored(fieldImage, text)
	}
	for _, img := range variants {
		if img.soleUser() == userKey(agent) {
			s.catalog.discard(img)
			s.catalog.releases.Add(1)
		}
	}
	return nil
}

// shrinkLeftovers removes the trees of discarded images. It keeps those images and the agent's idle steps within their shares.
func (s *Space) shrinkLeftovers(ctx context.Context, agent string) error {
	e, spare := s.evictor.newEviction(), s.evictor.cfg.Spare
	errs := []error{e.packAll(e.unused((*image).isDiscarded))}
	errs = append(errs, e.dropBeyond(e.worthDropping((*image).isDiscarded), spare(ctx)/spareShare))
	idle := e.worthDropping(func(img *image) bool { return img.Agent == agent && !img.isDiscarded() && s.isIdleStep(img) })
	if sumOwnBytes(idle) > spare(ctx)/spareShare {
		errs = append(errs, e.packAll(idle))
		errs = append(errs, e.dropBeyond(idle, spare(ctx)/idleShare))
	}
	return errors.Join(errs...)
}

func sumOwnBytes(images []*image) (sum int64) {
	for _, img := range images {
		sum += img.OwnBytes
	}
	return sum
}

func (e eviction) packAll(images []*image) (err error) {
	for _, img := range images {
		err = errors.Join(err, e.pack(e.by.life, img))
	}
	return err
}

// dropBeyond drops the first images until the rest take at most limit bytes.
// Dropping a step frees nothing while a later one has its layer, so the census decides.
func (e eviction) dropBeyond(images []*image, limit int64) (err error) {
	for goal := e.stored - sumOwnBytes(images) + limit; e.stored > goal && len(images) > 0; images = images[1:] {
		err = errors.Join(err, e.drop(e.by.life, images[0]))
	}
	return err
}
