package imagebuild

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Mount is a file or directory that a command sees, and that the step's result lacks.
type Mount struct {
	// Target may be relative to the working directory.
	Target   string
	ReadOnly bool
	// Content is what it starts with.
	Content Content
	// Cache, unless it is empty, names a directory that persists between builds.
	Cache string
	// Exclusive keeps concurrent builds out of that directory.
	Exclusive bool

	// needsNew asks for a directory that no build has used.
	needsNew bool
}

// Permissions are those of a secret, or of a mounted directory.
type Permissions struct {
	UID, GID int
	Mode     int64
}

// Content is the source of a mount.
type Content struct {
	// Key stands for it in the name of a cached step.
	Key    any
	secret bool
	open   func(ctx context.Context, use func(Source, Permissions) error) error
}

// Empty returns a directory without entries.
func Empty(p Permissions) Content {
	return Content{Key: p, open: func(_ context.Context, use func(Source, Permissions) error) error {
		return use(Source{Walk: func(Visitor) error { return nil }}, p)
	}}
}

// Secret returns a file that is kept in memory, and whose value does not affect the cache.
func Secret(id string, value []byte, p Permissions) Content {
	file := Source{Name: "secret", Walk: func(visit Visitor) error {
		return visit(&tar.Header{Typeflag: tar.TypeReg, Size: int64(len(value)), Uid: p.UID, Gid: p.GID, Mode: p.Mode, ModTime: time.Now()}, bytes.NewReader(value))
	}}
	return Content{Key: []any{id, p}, secret: true, open: func(_ context.Context, use func(Source, Permissions) error) error { return use(file, p) }}
}

// Local returns a file or directory of the caller.
func Local(ctx context.Context, source Source) (Content, error) {
	before, err := digestOf(ctx, []Source{source})
	checked := Source{Name: source.Name, Walk: func(visit Visitor) error {
		return unchanged([]Source{source}, before, func(sources []Source) error { return sources[0].Walk(visit) })
	}}
	return Content{Key: before, open: func(_ context.Context, use func(Source, Permissions) error) error {
		return use(checked, Permissions{Mode: 0o755})
	}}, err
}

// Content returns a file or directory of the stage.
func (s *Stage) Content(ctx context.Context, name string) (Content, error) {
	err := s.flush(ctx)
	id := s.image.Id
	return Content{Key: []string{id, name}, open: func(ctx context.Context, use func(Source, Permissions) error) error {
		return s.builder.inMachine(ctx, &skerryv1.InstanceSpec{Image: id, Network: skerryv1.NetworkNone}, func(m machine) error {
			info, err := m.Stat(ctx, name)
			if err != nil {
				return err
			}
			source, err := m.source(ctx, name)
			if err != nil {
				return err
			}
			return use(source, Permissions{int(info.Uid), int(info.Gid), int64(info.Mode)})
		})
	}}, err
}

// mountPoint is a Mount while its step runs. Its Target has no symlinks.
type mountPoint struct {
	Mount
	// volume is the name of a scratch volume, or of a cache's named volume.
	volume string
	isFile bool
	// stubs are the paths that exist only for the mount's sake.
	stubs []string
}

func (p *mountPoint) contains(other *mountPoint) bool {
	return strings.HasPrefix(other.Target, p.Target+"/")
}

// mounts runs one step that has some.
type mounts struct {
	stage *Stage
	group string
	// points has parents first.
	points []*mountPoint
}

// snapshotWithMounts is snapshot for a step that has mounts.
func (s *Stage) snapshotWithMounts(ctx context.Context, spec *skerryv1.InstanceSpec, t step) (image *skerryv1.Image, err error) {
	x := &mounts{stage: s, group: newGroup()}
	err = s.builder.inMachineWith(ctx, machineOptions{runner: t.runner}, x.member(), func(plain machine) error {
		if err := x.locate(ctx, plain, t.mounts); err != nil {
			return err
		}
		return x.withVolumes(ctx, func(holder machine) (err error) {
			image, err = x.run(ctx, holder, spec, t)
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	return x.withoutStubs(ctx, image)
}

func newGroup() string { return "build-" + strings.ToLower(rand.Text()) }

func (x *mounts) member() *skerryv1.InstanceSpec {
	return &skerryv1.InstanceSpec{Image: x.stage.image.Id, Network: skerryv1.NetworkNone, Group: x.group}
}

// locate finds the mount points in a machine without mounts.
func (x *mounts) locate(ctx context.Context, m machine, all []Mount) (err error) {
	for i, mount := range all {
		p := &mountPoint{Mount: mount, volume: fmt.Sprint("mount-", i)}
		if p.Target, err = m.followLinks(ctx, x.stage.absolute(p.Target)); err != nil {
			return err
		}
		if p.Target == "/" {
			return fmt.Errorf("invalid mount target %q; name a path below the root", mount.Target)
		}
		for name := p.Target; name != "/"; name = path.Dir(name) {
			if _, err := m.Stat(ctx, name); isMissing(err) {
				p.stubs = append(p.stubs, name)
			} else if err != nil {
				return err
			}
		}
		x.points = append(slices.DeleteFunc(x.points, func(covered *mountPoint) bool { return covered.Target == p.Target }), p)
	}
	slices.SortFunc(x.points, func(a, b *mountPoint) int { return strings.Compare(a.Target, b.Target) })
	return nil
}

func (x *mounts) run(ctx context.Context, holder machine, spec *skerryv1.InstanceSpec, t step) (*skerryv1.Image, error) {
	for _, p := range x.points {
		if err := p.fill(ctx, holder); err != nil {
			return nil, fmt.Errorf("mount %s: %w", p.Target, err)
		}
		if !p.isFile {
			spec.Group, spec.Hostname = x.group, "skerry"
			p.addTo(spec, p.Target, p.ReadOnly && !slices.ContainsFunc(x.points, p.contains))
		}
	}
	return x.stage.snapshot(ctx, spec, func(ctx context.Context, m machine) error {
		for _, p := range x.points {
			if err := holder.remove(ctx, p.placeholder()); err != nil {
				return err
			}
		}
		return x.withFiles(ctx, m, func() error { return t.change(ctx, m) })
	})
}

// withoutStubs removes those that are empty. That takes another instance, in which nothing is mounted on them.
func (x *mounts) withoutStubs(ctx context.Context, image *skerryv1.Image) (*skerryv1.Image, error) {
	var stubs []string
	for _, p := range x.points {
		stubs = append(stubs, p.stubs...)
	}
	if len(stubs) == 0 {
		return image, nil
	}
	slices.Sort(stubs)
	// The name keeps it out of the list of images.
	if _, err := x.stage.builder.tag(ctx, &skerryv1.TagImageRequest{Image: image.Id, Name: cacheName(image.Id), Cache: true}); err != nil {
		return nil, err
	}
	return x.stage.snapshot(ctx, &skerryv1.InstanceSpec{Image: image.Id, Network: skerryv1.NetworkNone}, func(ctx context.Context, m machine) error {
		for _, name := range slices.Backward(stubs) {
			empty, err := m.isEmpty(ctx, name)
			if empty {
				err = m.remove(ctx, name)
			}
			if err != nil && !isMissing(err) {
				return err
			}
		}
		return nil
	})
}
