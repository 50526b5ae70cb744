package instances

import (
	"cmp"
	"context"
	"errors"

	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/instance/images"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/api/platform"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ensureMounted is Ensure for the images that a spec mounts. They do not affect placement, because each runner needs them only once.
func (l *Locator) ensureMounted(ctx context.Context, to routing.Target, spec *skerryv1.InstanceSpec) error {
	for field, image := range instancerecord.MountedImages(spec) {
		err := l.ensureVariant(ctx, to, image, l.emulatedOn(to, spec))
		if shared, ok := errors.AsType[*problem.Error](err); ok && (shared.Field == "options.image" || shared.Field == "image") {
			own := *shared
			own.Field = field
			return &own
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// emulatedOn returns the architecture of a spec's root image, if a runner is known to emulate that.
func (l *Locator) emulatedOn(to routing.Target, spec *skerryv1.InstanceSpec) string {
	runs := images.Wanted(to, "")
	if len(runs) < 2 {
		return ""
	}
	asked, _ := platform.Parse("", spec.GetPlatform()) // the search has checked it
	root := l.Index.Locate(to.Workspace.GetAgent(), spec.GetImage(), images.Responses{}, to.Link.Name).For(runs)
	if architecture := cmp.Or(asked, root.Image.GetArchitecture()); architecture != runs[0] {
		return architecture
	}
	return ""
}

// pinMountedImages gives a fork the images of its source, whatever their names mean now.
// Only the source's runner still has one that was deleted.
func pinMountedImages(ctx context.Context, finder images.Finder, fork *skerryv1.StartInstanceRequest, source *skerryv1.Instance) {
	for _, m := range fork.GetSpec().GetMounts() {
		id := source.GetMountedImageIds()[m.GetImage()]
		if id == "" {
			continue
		}
		m.Image = id
		if fork.Runner == "" && finder.Describe(ctx, source.GetAgent(), id, source.GetRunner()) == nil {
			fork.Runner = source.GetRunner()
		}
	}
}

// mountedSources lets an instance's new runner fetch the images that it mounts.
func (m *Mover) mountedSources(exported *skerryv1.ExportInstanceResponse, from, to routing.Target) (all []*skerryv1.CopyImageRequest, _ error) {
	for _, image := range exported.GetMounted() {
		source, err := m.source(image, exported.GetPeer(), from, to)
		if err != nil {
			return nil, err
		}
		if image.GetImage().GetAgent() == "" {
			source.Agent = ""
		}
		all = append(all, source)
	}
	return all, nil
}
