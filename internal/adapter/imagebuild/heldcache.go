package imagebuild

import (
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

var errCacheTaken = errors.New("another build has taken the cache")

// heldCache is the volume that all steps of a build get for one cache mount.
type heldCache struct {
	runner, volume string
	// hold mounts the volume, so that the runner does not evict that, other builds do not
	// empty it, and those that need an exclusive one choose another.
	hold
	// exclusive is set once this build has found itself to be the volume's only user.
	exclusive bool
	// isNew is set if the volume had no files when the build chose it.
	isNew bool
	// createdFor has the name of the step that got the volume after it had failed with another.
	createdFor string
	// filledBy has the names of the steps that are known to have run with the volume.
	filledBy map[string]bool
}

func (cm *cacheMounts) volumes() skerryv1connect.NamedVolumeServiceClient {
	return skerryv1connect.NewNamedVolumeServiceClient(cm.builder.API.Connection())
}

// holdCache gives a cache mount a volume on a runner, unless it has one there that suits it.
func (cm *cacheMounts) holdCache(ctx context.Context, runner string, s *Stage, m Mount) error {
	old := cm.held[m.cacheKey()]
	if old != nil && old.runner == runner && !m.needsNew {
		if err := cm.claim(ctx, m, old); !errors.Is(err, errCacheTaken) {
			return err
		}
	}
	cm.release(ctx, func(c *heldCache) bool { return c == old })
	for {
		c, err := cm.chooseVolume(ctx, runner, m)
		if err == nil {
			err = cm.mountStopped(ctx, s, m, c)
		}
		if err == nil {
			if cm.held == nil {
				cm.held = map[string]*heldCache{}
			}
			cm.held[m.cacheKey()] = c
		}
		if !errors.Is(err, errCacheTaken) || !pause.For(ctx, rand.N(time.Second)) {
			return err
		}
	}
}

// volumeName returns the name of a runner's copy of a cache. The copies are numbered from 0.
func volumeName(m Mount, runner string, number int) string {
	return instancerecord.CacheVolumePrefix + strings.TrimPrefix(cacheName(m.Cache, m.Content.Key, runner, number), instanceio.CachePrefix)
}

// searchedCopies is how many copies on each runner copiesOf recognizes. The steps that have filled a later one run again.
const searchedCopies = 256

// copiesOf returns the volumes of a cache on all runners.
func (cm *cacheMounts) copiesOf(ctx context.Context, m Mount) ([]*skerryv1.NamedVolume, error) {
	res, err := call(ctx, cm.builder, cm.volumes().ListNamedVolumes, &skerryv1.ListNamedVolumesRequest{})
	if err != nil {
		return nil, err
	}
	names := map[string][]string{} // by runner
	return slices.DeleteFunc(res.Msg.Volumes, func(v *skerryv1.NamedVolume) bool {
		for i := len(names[v.Runner]); i < searchedCopies; i++ {
			names[v.Runner] = append(names[v.Runner], volumeName(m, v.Runner, i))
		}
		return !slices.Contains(names[v.Runner], v.Name)
	}), nil
}

// chooseVolume returns a copy of a cache on the runner that the build may use: one that
// has the files of the earlier steps, or else the first.
func (cm *cacheMounts) chooseVolume(ctx context.Context, runner string, m Mount) (*heldCache, error) {
	filled, err := cm.filledVolumes(ctx, m)
	if err != nil {
		return nil, err
	}
	filled = slices.DeleteFunc(filled, func(v *skerryv1.NamedVolume) bool { return v.Runner != runner })
	for i := 0; ; i++ {
		var volume string
		if i < len(filled) {
			volume = filled[i].Name
		} else {
			volume = volumeName(m, runner, i-len(filled))
		}
		exists, users, err := cm.usersOf(ctx, volume)
		if err != nil {
			return nil, err
		}
		if m.Exclusive && len(users) > 0 {
			continue
		}
		if m.needsNew && exists {
			continue
		}
		cleared, err := cm.clearCache(ctx, volume, exists)
		isNew := !exists || cleared
		if isNew && err == nil {
			err = cm.forgetFilled(ctx, volume)
		}
		return &heldCache{runner: runner, volume: volume, isNew: isNew, filledBy: map[string]bool{}}, err
	}
}

// claim returns errCacheTaken if a mount needs the volume for itself, and another build holds it.
// Of two builds that chose the same volume, at least one sees the other here.
func (cm *cacheMounts) claim(ctx context.Context, m Mount, c *heldCache) error {
	if !m.Exclusive || c.exclusive {
		return nil
	}
	_, users, err := cm.usersOf(ctx, c.volume)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(users, func(id string) bool { return id != c.instance }) {
		return errCacheTaken
	}
	c.exclusive = true
	return nil
}

// usersOf returns the instances that mount a volume.
func (cm *cacheMounts) usersOf(ctx context.Context, volume string) (exists bool, instances []string, _ error) {
	res, err := call(ctx, cm.builder, cm.volumes().ListNamedVolumes, &skerryv1.ListNamedVolumesRequest{Name: volume})
	if err != nil {
		return false, nil, err
	}
	for _, v := range res.Msg.Volumes {
		instances = append(instances, v.Instances...)
	}
	return len(res.Msg.Volumes) > 0, instances, nil
}

// clearCache applies NoCache to a cache mount, once in a build. It reports whether that has removed the volume.
func (cm *cacheMounts) clearCache(ctx context.Context, volume string, exists bool) (removed bool, _ error) {
	if !cm.builder.NoCache || slices.Contains(cm.cleared, volume) {
		return false, nil
	}
	cm.cleared = append(cm.cleared, volume)
	if !exists {
		return false, nil
	}
	_, err := cm.volumes().DeleteNamedVolume(ctx, connect.NewRequest(&skerryv1.DeleteNamedVolumeRequest{Name: volume}))
	switch {
	case err == nil, connect.CodeOf(err) == connect.CodeNotFound:
		return true, nil
	case connect.CodeOf(err) == connect.CodeFailedPrecondition:
		cm.builder.Report("warning: a cache mount keeps its files, because another build uses it")
		return false, nil
	}
	return false, err
}

// mountStopped sets the cache's hold.
func (cm *cacheMounts) mountStopped(ctx context.Context, s *Stage, m Mount, c *heldCache) error {
	spec := &skerryv1.InstanceSpec{Image: s.image.Id, Network: skerryv1.NetworkNone, TimeoutWhileStopped: true,
		Mounts: []*skerryv1.InstanceMount{{NamedVolume: c.volume, Path: "/.skerry-" + c.volume}}}
	stop := func(own machine) (err error) {
		c.instance = own.Instance
		if err := cm.claim(ctx, m, c); err != nil {
			return err
		}
		c.hold, err = cm.builder.stopAndHold(ctx, own)
		return err
	}
	o := machineOptions{runner: c.runner, keep: true}
	err := cm.builder.inMachineWith(ctx, o, spec, stop)
	if lacksTimeoutWhileStopped(err) {
		spec.TimeoutWhileStopped = false // an older runner keeps it as long as any stopped instance
		return cm.builder.inMachineWith(ctx, o, spec, stop)
	}
	return err
}

// isHeld reports whether a cache's instance is still on its runner. Otherwise the volume may have been deleted.
func (cm *cacheMounts) isHeld(ctx context.Context, c *heldCache) bool {
	res, err := call(ctx, cm.builder, cm.builder.instances().GetInstance, &skerryv1.GetInstanceRequest{InstanceId: c.instance})
	return err == nil && res.Msg.Instance.GetRunner() == c.runner && res.Msg.Instance.GetState() == skerryv1.InstanceStopped
}

// ReleaseCaches must follow the last step of a build that may have cache mounts. Their files stay.
func (b *Builder) ReleaseCaches(ctx context.Context) {
	b.caches().release(ctx, func(*heldCache) bool { return true })
	b.caches().steps = nil
}

func (cm *cacheMounts) release(ctx context.Context, match func(*heldCache) bool) {
	for key, c := range cm.held {
		if !match(c) {
			continue
		}
		delete(cm.held, key)
		if err := cm.builder.release(ctx, c.hold); err != nil {
			cm.builder.Report(fmt.Sprintf("the stopped instance %s keeps a cache mount until it is deleted: %v", c.instance, err))
		}
	}
}
