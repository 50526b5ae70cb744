package imagebuild

import (
	"archive/tar"
	"context"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// aside is where the holder has the volume, and where the step keeps a file that the mount covers.
func (p *mountPoint) aside() string { return "/.skerry-" + p.volume }

// placeholder keeps the runner from filling an empty volume with the image's files.
func (p *mountPoint) placeholder() string { return p.aside() + "/.skerry-placeholder" }

func (p *mountPoint) addTo(spec *skerryv1.InstanceSpec, dir string, readOnly bool) {
	switch {
	case p.Cache != "":
		spec.Mounts = append(spec.Mounts, &skerryv1.InstanceMount{NamedVolume: p.volume, Path: dir, ReadOnly: readOnly})
	case readOnly:
		spec.Scratch = append(spec.Scratch, p.volume+":"+dir+":ro")
	default:
		spec.Scratch = append(spec.Scratch, p.volume+":"+dir)
	}
}

// withVolumes calls use with a member of the group that can write to all volumes.
func (x *mounts) withVolumes(ctx context.Context, use func(holder machine) error) error {
	b := x.stage.builder
	spec, added := x.member(), map[string]bool{}
	for _, p := range x.points {
		if p.Cache != "" {
			p.volume = b.caches().held[p.cacheKey()].volume
		}
		if !added[p.volume] {
			p.addTo(spec, p.aside(), false)
		}
		added[p.volume] = true
	}
	return b.inMachine(ctx, spec, use)
}

// fill gives an empty volume its content, or finds that the mount is a file.
func (p *mountPoint) fill(ctx context.Context, holder machine) error {
	if empty, err := holder.isEmpty(ctx, p.aside()); !empty {
		return err
	}
	return p.Content.open(ctx, func(source Source, top Permissions) error {
		p.isFile = source.Name != ""
		if p.isFile {
			return nil
		}
		if err := holder.copy(ctx, []Source{source}, Target{Path: p.aside(), BuildKit: true}); err != nil {
			return err
		}
		// A concurrent step that shares a cache can have made it, or can remove it meanwhile.
		err := holder.change(ctx, "mkdir", p.placeholder(), "")
		if err != nil && connect.CodeOf(err) != connect.CodeAlreadyExists && !isMissing(err) {
			return err
		}
		return holder.unpack(ctx, func(w *tar.Writer) error {
			h := &tar.Header{Typeflag: tar.TypeDir, Name: p.aside(), Uid: top.UID, Gid: top.GID, Mode: top.Mode, ModTime: time.Now(), PAXRecords: map[string]string{paxExact: "1"}}
			return w.WriteHeader(h)
		})
	})
}

// isEmpty reports whether name is a directory without entries.
func (m machine) isEmpty(ctx context.Context, name string) (bool, error) {
	res, err := m.API.ListInstanceFiles(ctx, connect.NewRequest(&skerryv1.ListInstanceFilesRequest{InstanceId: m.Instance, Path: name, Limit: 1}))
	return err == nil && res.Msg.File.GetType() == instanceio.Directory && len(res.Msg.Entries) == 0, err
}
