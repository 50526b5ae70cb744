package imagebuild

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

var errCacheTaken = errors.New("another step has taken the cache")

func (b *Builder) volumes() skerryv1connect.NamedVolumeServiceClient {
	return skerryv1connect.NewNamedVolumeServiceClient(b.API.Connection())
}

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
func (x *mounts) withVolumes(ctx context.Context, runner string, use func(holder machine) error) error {
	b := x.stage.builder
	for {
		spec, added := x.member(), map[string]bool{}
		for _, p := range x.points {
			if err := p.chooseCache(ctx, b, runner); err != nil {
				return fmt.Errorf("mount %s: %w", p.Target, err)
			}
			if !added[p.volume] {
				p.addTo(spec, p.aside(), false)
			}
			added[p.volume] = true
		}
		err := b.inMachine(ctx, spec, func(holder machine) error {
			for _, p := range x.points { // of two steps that chose the same one, at least one sees the other here
				if err := p.checkFree(ctx, b, holder.Instance); err != nil {
					return err
				}
			}
			return use(holder)
		})
		if !errors.Is(err, errCacheTaken) || !pause.For(ctx, rand.N(time.Second)) {
			return err
		}
	}
}

// chooseCache names the first copy of a cache on the runner that the step may use.
func (p *mountPoint) chooseCache(ctx context.Context, b *Builder, runner string) error {
	if p.Cache == "" {
		return nil
	}
	for i := 0; ; i++ {
		p.volume = instancerecord.CacheVolumePrefix + strings.TrimPrefix(cacheName(p.Cache, p.Content.Key, runner, i), instanceio.CachePrefix)
		if err := p.checkFree(ctx, b, ""); err == nil {
			return b.clearCache(ctx, p.volume)
		} else if !errors.Is(err, errCacheTaken) {
			return err
		}
	}
}

// clearCache applies NoCache to a cache mount, once in a build.
func (b *Builder) clearCache(ctx context.Context, volume string) error {
	if !b.NoCache || slices.Contains(b.cleared, volume) {
		return nil
	}
	b.cleared = append(b.cleared, volume)
	_, err := b.volumes().DeleteNamedVolume(ctx, connect.NewRequest(&skerryv1.DeleteNamedVolumeRequest{Name: volume}))
	switch connect.CodeOf(err) {
	case connect.CodeNotFound:
	case connect.CodeFailedPrecondition:
		b.Report("warning: a cache mount keeps its files, because another build uses it")
	default:
		return err
	}
	return nil
}

func (p *mountPoint) checkFree(ctx context.Context, b *Builder, own string) error {
	if !p.Exclusive {
		return nil
	}
	res, err := b.volumes().ListNamedVolumes(ctx, connect.NewRequest(&skerryv1.ListNamedVolumesRequest{Name: p.volume}))
	if err != nil {
		return err
	}
	for _, v := range res.Msg.Volumes {
		if slices.ContainsFunc(v.Instances, func(id string) bool { return id != own }) {
			return errCacheTaken
		}
	}
	return nil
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
