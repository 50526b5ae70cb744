package imagestore

import (
	"runtime"
	"slices"

	"skerry.internal/internal/api/platform"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/image/emulation"
)

// Variant is a store's images of one architecture. Without one, a registry's name means the native
// image, or else an emulated one if the registry has no native image.
type Variant struct {
	Store        *Store
	Architecture string
}

func (v Variant) parse(text, field string) (ref, error) {
	r, err := parseRef(text, field)
	r.architecture = v.Architecture
	return r, err
}

// wanted returns the architectures to take from a registry or an archive.
func (v Variant) wanted() preference {
	switch {
	case v.Architecture != "":
		return preference{v.Architecture}
	case v.Store.cfg.StoreOnly:
		return append(preference{runtime.GOARCH}, platform.OfRunners()...)
	}
	return v.Store.Emulators.Runs()
}

// Check refuses a reference that is neither stored for the agent nor allowed, or that the runner cannot run.
func (v Variant) Check(agent, text, field string) error {
	r, err := v.parse(text, field)
	if err != nil {
		return err
	}
	if img := v.Store.catalog.find(agent, r, ""); img != nil {
		v.Store.catalog.expect(img)
		return v.checkRuns(img)
	}
	if v.Architecture != "" && !slices.Contains(v.Store.Emulators.Runs(), v.Architecture) {
		return emulation.Refusal(platform.Name(v.Architecture))
	}
	return v.Store.cfg.Settings().Allow.check(r, field)
}

// checkRuns refuses an image that is not of this variant, or that the runner cannot run. A storage runner keeps any for others.
func (v Variant) checkRuns(img *image) error {
	has := img.fixed.GetArchitecture()
	switch {
	case v.Architecture != "" && v.Architecture != has:
		return problem.Invalid("spec.platform", "leave it out, or use another image", "is linux/%s, but the image is for linux/%s", v.Architecture, has)
	case has == runtime.GOARCH, v.Store.cfg.StoreOnly:
		return nil
	case img.fixed.GetHostSystem(), !slices.Contains(v.Store.Emulators.Offered(), has):
		return emulation.Refusal(platform.Name(has))
	}
	return nil
}

// nameKey is a normalized name among one owner's images. An agent's name means one image, and a
// registry's means one of each architecture.
type nameKey struct{ agent, name, architecture string }

func (img *image) nameKey(name string) nameKey {
	if img.Agent != "" {
		return nameKey{agent: img.Agent, name: name}
	}
	return nameKey{name: name, architecture: img.fixed.GetArchitecture()}
}

// variant returns the image that a registry's name means, or nil. The caller holds mu.
func (c *catalog) variant(r ref) *image {
	name := r.named.String()
	if r.architecture != "" {
		return c.names[nameKey{name: name, architecture: r.architecture}]
	}
	for _, architecture := range c.runs {
		img := c.names[nameKey{name: name, architecture: architecture}]
		if img != nil && platform.Choose(c.runs, img.Names[name].Variants) == architecture {
			return img
		}
	}
	return nil
}

// meanings returns the agent's image of a name or ID, or else all of a registry's, the native one first.
func (c *catalog) meanings(agent string, r ref) (images []*image) {
	for _, r.architecture = range append([]string{runtime.GOARCH}, platform.Known()...) {
		if img := c.find(agent, r, ""); img != nil && !slices.Contains(images, img) {
			images = append(images, img)
		}
	}
	return images
}
