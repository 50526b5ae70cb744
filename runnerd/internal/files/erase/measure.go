package erase

import (
	"context"
	"io/fs"
	"path/filepath"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// measure returns the sizes of what is outside the store. The coordinator has the snapshots'.
func (e Eraser) measure(ctx context.Context, s scope) (map[string]uint64, error) {
	sizes := map[string]uint64{}
	if s.GetWorkspace() == "" {
		e.measureAgent(ctx, s.GetAgent(), sizes)
		if !s.last { // the rest counts with the agent's workspace
			return sizes, ctx.Err()
		}
	}
	envs, err := e.environments(ctx, s)
	if err != nil {
		return nil, err
	}
	for _, p := range envs {
		for _, rev := range p.Revisions {
			if rev.ID == p.Environment.Head {
				sizes[skerryv1.ItemEnvironments] += uint64(rev.Bytes)
			}
		}
	}
	ran, err := e.executions(ctx, s, envs)
	if err != nil {
		return nil, err
	}
	logs, err := e.Mover.Engine.Files(ran)
	if err != nil {
		return nil, err
	}
	sizes[skerryv1.ItemLogs] = sizeOf(ctx, logs...)
	if s.last {
		sizes[skerryv1.ItemOutputs] = sizeOf(ctx, e.Outputs.Dir(s.GetAgent()))
	}
	for _, w := range s.open {
		sizes[skerryv1.ItemDirectory] += sizeOf(ctx, w.Tree())
		sizes[skerryv1.ItemHome] += sizeOf(ctx, w.Home())
		if e.Workers != nil {
			dirs, _ := e.Workers.StateDirs(w.ID) // an estimate
			sizes[skerryv1.ItemToolState] += sizeOf(ctx, dirs...)
		}
	}
	return sizes, ctx.Err()
}

// layersWait limits the time for measuring layers. The rest count with their last sizes.
const layersWait = 3 * time.Second

// measureAgent adds what a purge removes besides workspaces.
func (e Eraser) measureAgent(ctx context.Context, agent string, sizes map[string]uint64) {
	sizes[skerryv1.ItemInstances] = 0 // tells the coordinator that they were measured
	if e.Instances != nil {
		layers := e.Instances.Layers()
		layers.Refresh(ctx, layersWait, agent)
		for _, l := range layers.List() {
			if l.Agent == agent {
				sizes[skerryv1.ItemInstances] += uint64(l.Bytes)
			}
		}
	}
	if e.Images != nil {
		use := e.Images.DiskUse()[agent]
		sizes[skerryv1.ItemImages] = uint64(use.Stored + use.Unpacked.Bytes)
	}
	if e.Copies != nil {
		for _, w := range e.Copies.Workspaces.All() {
			if w.Agent == agent {
				sizes[skerryv1.ItemGangCopies] += sizeOf(ctx, w.Tree())
			}
		}
	}
}

// sizeOf sums the regular files below paths. It follows no symlink and skips what it cannot read.
func sizeOf(ctx context.Context, paths ...string) (sum uint64) {
	for _, path := range paths {
		_ = filepath.WalkDir(path, func(_ string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() {
				if info, err := entry.Info(); err == nil {
					sum += uint64(info.Size())
				}
			}
			return ctx.Err()
		})
	}
	return sum
}
