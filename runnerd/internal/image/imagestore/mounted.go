package imagestore

import (
	"context"
	"strings"
	"time"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// mountedSuffix follows an image's ID in the name of the tree that instances mount.
const mountedSuffix = ".mounted"

// Mounted provides the images that instances mount beside their root.
type Mounted struct {
	store *Store
	flats flattener
}

// ownID reports whether text is the ID of an agent's image. That may be deleted, and still serve the source of a fork.
func (m Mounted) ownID(agent, text string) bool {
	return text != "" && m.store.catalog.owned(agent, ref{id: text}) != nil
}

// Check is Store.Check for a mount.
func (m Mounted) Check(agent, text, field string) error {
	r, err := parseRef(text, field)
	if err != nil {
		return err
	}
	stored := m.store.catalog.meanings(agent, r)
	for _, img := range stored {
		m.store.catalog.expect(img)
	}
	if len(stored) > 0 || m.ownID(agent, text) {
		return nil
	}
	return m.store.Check(agent, text, field)
}

// Resolve returns the ID of the image that an agent means, and keeps it until Release(holder). It pulls one that is missing.
// emulated is as in the instance's record, and selects a registry's variant.
func (m Mounted) Resolve(ctx context.Context, agent, text, emulated, holder string) (string, error) {
	if m.ownID(agent, text) {
		m.Keep(text, holder)
		return text, nil
	}
	variant := Variant{m.store, emulated}
	r, err := variant.parse(text, fieldImage)
	if err != nil {
		return "", err
	}
	if img := m.store.catalog.find(agent, r, holder); img != nil {
		return img.id, nil
	}
	u, err := variant.Use(ctx, agent, text, holder)
	return u.Image.GetId(), err
}

// Keep prevents the removal of a resolved image until Release(holder).
func (m Mounted) Keep(id, holder string) { m.store.holds.add(holder, id) }

// Dir returns a directory with the files of an image that the caller keeps. The first call completes and copies the image.
func (m Mounted) Dir(ctx context.Context, agent, id string) (string, error) {
	s, name := m.store, strings.TrimPrefix(id, "sha256:")+mountedSuffix
	if err := s.Finish(ctx, id); err != nil {
		return "", err
	}
	dir, err := s.trees.ensure(ctx, name, func(to *target) (string, layer.Size, error) {
		size, err := m.copyTo(ctx, to, agent, id)
		return name, size, err
	})
	return dir, explain(fieldImage, err)
}

func (m Mounted) copyTo(ctx context.Context, to *target, agent, id string) (layer.Size, error) {
	holder, release := m.store.holds.temporary()
	defer release()
	u, err := m.store.hold(ctx, agent, id, holder)
	if err != nil {
		return layer.Size{}, err
	}
	if u.Image.GetHostSystem() {
		return layer.Size{}, problem.Invalid(fieldImage, "start an instance from it", "%s has only the HOME and /tmp of an instance", id)
	}
	began := time.Now()
	size, err := m.flats.whileAdmitted(ctx, agent, func(ctx context.Context) (layer.Size, error) { return to.host.Clone(ctx, to.dir, u.Lower) })
	return size, m.flats.guard.copiedWhole(u.Lower, began, err)
}

// Export returns the agent's or a registry's copy of an image that one of the agent's instances keeps, even a deleted one.
func (m Mounted) Export(ctx context.Context, agent, id string) (*skerryv1.StoredImage, error) {
	c := m.store.catalog
	c.writing.Lock()
	defer c.writing.Unlock()
	for _, owner := range [...]string{agent, ""} {
		if img := c.owned(owner, ref{id: id}); img != nil {
			return img.stored(), nil
		}
	}
	other := c.byID(id, "") // a deletion leaves no hidden copy while another agent has the same image
	if other == nil {
		return nil, notStored(fieldImage, id)
	}
	own := other.edited()
	own.Agent, own.Names, own.Deleted = agent, nil, true
	if err := c.write(ctx, own); err != nil {
		return nil, explain(fieldImage, err)
	}
	return own.stored(), nil
}
