package containers

import (
	"cmp"
	"context"
	"path/filepath"

	"github.com/moby/moby/api/types/mount"

	"skerry.internal/internal/adapter/docker/internal/images"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// addImageMount resolves the image now, and pulls nothing, as Docker does.
func addImageMount(ctx context.Context, d *draft, m mount.Mount) error {
	const prefix = `invalid mount config for type "image": `
	subpath := cmp.Or(m.ImageOptions, &mount.ImageOptions{}).Subpath
	switch {
	case m.Source == "":
		return invalid(prefix + "field Source must not be empty")
	case m.BindOptions != nil || m.VolumeOptions != nil || m.TmpfsOptions != nil:
		return invalid(prefix + "it has the options of another type; use only ImageOptions")
	case subpath != "" && !filepath.IsLocal(subpath):
		return invalid(prefix+"subpath must be a relative path within the volume, not %.200q", subpath)
	}
	image, err := d.t.cfg.Images.FindVariant(ctx, m.Source, d.Architecture)
	if err != nil {
		return err
	}
	if d.MountedSources == nil {
		d.MountedSources = map[string]string{}
	}
	d.MountedSources[image.Id] = images.Source(image)
	d.Mounted = append(d.Mounted, &skerryv1.InstanceMount{Path: m.Target, ReadOnly: true, Image: image.Id, Subpath: subpath})
	return nil
}

func usesImage(r *record, id string) bool {
	_, mounted := r.MountedSources[id]
	return mounted || r.ImageID == id
}

// refusedImage returns the image for which a start was refused, or "".
func refusedImage(r *record, refusal error) (id, source string) {
	p := problem.Of(refusal)
	if p.GetField() == "spec.image" {
		return r.ImageID, r.ImageSource
	}
	for field, id := range instancerecord.MountedImages(&skerryv1.InstanceSpec{Mounts: r.Mounted}) {
		if field == p.GetField() && p.GetReason() != problem.Unsupported {
			return id, r.MountedSources[id]
		}
	}
	return "", ""
}
