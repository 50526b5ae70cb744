package instancehost

import (
	"context"
	"errors"
	"slices"

	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// mountImages returns an instance's image mounts with their directories, and the images' IDs.
// It resolves only the names for which the record has no ID.
func (s Roots) mountImages(ctx context.Context, r *instancestate.Record, emulated string) ([]live.ImageMount, map[string]string, error) {
	mounts, ids := slices.Clone(r.Launch.Instance.Sandbox.Images), map[string]string{}
	for i, m := range mounts {
		var err error
		if ids[m.Image] == "" {
			ids[m.Image], err = s.keepImage(ctx, r, m.Image, emulated)
		}
		if err == nil {
			mounts[i].Mount.Dir, err = s.Images.Mounted.Dir(ctx, r.Status.Agent, ids[m.Image])
		}
		if err != nil {
			return nil, nil, inMount(m, err)
		}
	}
	return mounts, ids, nil
}

func (s Roots) keepImage(ctx context.Context, r *instancestate.Record, text, emulated string) (id string, _ error) {
	if id = r.Status.MountedImageIds[text]; id == "" {
		return s.Images.Mounted.Resolve(ctx, r.Status.Agent, text, emulated, r.Status.Id)
	}
	s.Images.Mounted.Keep(id, r.Status.Id)
	return id, nil
}

// inMount says which of the instance's images has failed.
func inMount(m live.ImageMount, err error) error {
	shared, ok := errors.AsType[*problem.Error](err)
	if !ok {
		return err
	}
	own := *shared
	own.Message = m.Mount.Label + ": " + own.Message
	return &own
}

func mountedDirs(r *instancestate.Record) (dirs []string) {
	for _, m := range r.Launch.Instance.Sandbox.Images {
		if m.Mount.Dir != "" {
			dirs = append(dirs, m.Mount.Dir)
		}
	}
	return dirs
}
