package imagebuild

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// filledName is a further name of a step's image. It records that the step ran with a volume, and lapses
// when the step gets another result. It has as many digits as a step's own name, so runners treat both alike.
func filledName(t cacheStep, volume string) string {
	return fmt.Sprintf("%s%.10x", filledPrefix(volume), sha256.Sum256([]byte(t.name+" "+t.result)))
}

// filledPrefix starts each filledName of a volume.
func filledPrefix(volume string) string {
	return fmt.Sprintf("%s%.10x", instanceio.CachePrefix, sha256.Sum256([]byte("filled "+volume)))
}

func (cm *cacheMounts) noteFilled(ctx context.Context, t cacheStep, image *skerryv1.Image) error {
	for _, m := range t.caches() {
		c := cm.held[m.cacheKey()]
		c.filledBy[t.name] = true
		if _, err := cm.builder.tag(ctx, &skerryv1.TagImageRequest{Image: image.Id, Name: filledName(t, c.volume), Cache: true}); err != nil {
			return err
		}
	}
	return nil
}

// forgetLater must precede a step that runs again. That may overwrite what the later steps have
// written to its cache mounts, so they no longer count as having run with those volumes.
func (cm *cacheMounts) forgetLater(ctx context.Context, t cacheStep, later []cacheStep) error {
	for _, m := range t.caches() {
		c := cm.held[m.cacheKey()]
		for i, l := range later {
			if m.ReadOnly || !l.writesTo(m.cacheKey()) {
				continue
			}
			later[i].mayFail = l.mayFail || c.filledBy[l.name]
			delete(c.filledBy, l.name)
			if err := cm.builder.deleteName(ctx, filledName(l, c.volume)); err != nil {
				return err
			}
		}
	}
	return nil
}

// forgetFilled deletes the records of an earlier volume with the same name. It must precede the
// creation of the new one, because other builds trust the records of a volume that exists.
func (cm *cacheMounts) forgetFilled(ctx context.Context, volume string) error {
	prefix := filledPrefix(volume)
	for {
		res, err := call(ctx, cm.builder, cm.builder.images().ListImages, &skerryv1.ListImagesRequest{NamePrefix: prefix})
		if err != nil {
			return err
		}
		deleted, err := cm.builder.deleteNames(ctx, res.Msg.Images, prefix)
		if err != nil || !res.Msg.Truncated || deleted == 0 {
			return err
		}
	}
}

// deleteNames deletes those names of some images that start with prefix, and counts them.
func (b *Builder) deleteNames(ctx context.Context, images []*skerryv1.Image, prefix string) (deleted int, _ error) {
	for _, image := range images {
		for _, name := range image.Names {
			if !strings.HasPrefix(name, prefix) {
				continue
			}
			if err := b.deleteName(ctx, name); err != nil {
				return deleted, err
			}
			deleted++
		}
	}
	return deleted, nil
}

// deleteName accepts a name that does not exist, because another build may have deleted it.
func (b *Builder) deleteName(ctx context.Context, name string) error {
	_, err := call(ctx, b, b.images().DeleteImage, &skerryv1.DeleteImageRequest{Image: name})
	if connect.CodeOf(err) == connect.CodeNotFound {
		return nil
	}
	return err
}

// lacksFilesOf reports whether an earlier step writes to one of t's cache mounts, and has not run with the volume that t gets.
func (cm *cacheMounts) lacksFilesOf(ctx context.Context, t, earlier cacheStep) (bool, error) {
	for _, m := range t.caches() {
		c := cm.held[m.cacheKey()]
		if !earlier.writesTo(m.cacheKey()) || c.filledBy[earlier.name] {
			continue
		}
		if cm.builder.NoCache {
			return true, nil
		}
		image, err := cm.builder.Find(ctx, filledName(earlier, c.volume))
		if err != nil || image == nil {
			return err == nil, err
		}
		c.filledBy[earlier.name] = true
	}
	return false, nil
}

// filledVolumes returns the volumes for a cache mount with which the last step that writes to it has run.
// The one in which that step made its result comes first, because the files there match the image's.
func (cm *cacheMounts) filledVolumes(ctx context.Context, m Mount) ([]*skerryv1.NamedVolume, error) {
	last, exists := cm.lastWriter(m)
	if !exists || cm.builder.NoCache {
		return nil, nil
	}
	copies, err := cm.copiesOf(ctx, m)
	if err != nil {
		return nil, err
	}
	var filled []*skerryv1.NamedVolume
	for _, v := range copies {
		image, err := cm.builder.Find(ctx, filledName(last, v.Name))
		switch {
		case err != nil:
			return nil, err
		case image.GetId() == last.result:
			filled = slices.Insert(filled, 0, v)
		case image != nil:
			filled = append(filled, v)
		}
	}
	return filled, nil
}
