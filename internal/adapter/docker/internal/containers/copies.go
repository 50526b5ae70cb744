package containers

import (
	"context"
	"path/filepath"
	"slices"

	"skerry.internal/internal/adapter/docker/internal/files"
	"skerry.internal/internal/adapter/docker/internal/records"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// copiesDir is in Config.Dir.
const copiesDir = "copies"

// copies are a container's bind mounts that the runner does not mount from its host.
type copies struct{ b *box }

// addTo completes the request for a new instance, which then waits for its files.
func (c copies) addTo(req *skerryv1.StartInstanceRequest) error {
	b := c.b
	layout := files.Layout{Binds: b.get().Binds, Targets: b.get().targets()}
	if len(layout.Binds) == 0 {
		return nil
	}
	for _, other := range b.t.where(everyRecord) {
		for _, m := range other.get().Mounts {
			if m.Name == "" && m.Source != "" {
				layout.Sources = append(layout.Sources, m.Source)
			}
		}
	}
	mounts, err := b.t.copies.Plan(b.id, layout)
	if err != nil {
		return invalid("%v", err)
	}
	req.Spec.Mounts = slices.Concat(req.Spec.Mounts, mounts)
	req.HoldMounts, req.HoldMain, req.WaitMs = true, true, new(uint32(0))
	if slices.ContainsFunc(layout.Binds, func(bind files.Bind) bool { return !bind.ReadOnly }) {
		req.Spec.OnTimeout = "" // its files must outlast a listener that is killed
	}
	b.update(func(r *record) { r.Held = true })
	return nil
}

func (r *record) targets() (all []string) {
	for _, m := range r.Mounts {
		all = append(all, m.Destination)
	}
	for _, m := range r.Mounted {
		all = append(all, m.Path)
	}
	return all
}

// fill prepares an instance that does not run its main process. It may start the sandbox.
func (c copies) fill(ctx context.Context, why purpose) error {
	b, i, store := c.b, instance(c), c.b.t.copies
	r := b.get()
	if len(r.Binds) == 0 || why == forFiles && r.Uncopied != nil { // docker cp gets the files as they were left
		return nil
	}
	if why == forMain {
		why = beforeMain
	}
	start := func() error {
		return c.transfer(ctx, func(ctx context.Context, id string) error { return store.Start(ctx, id, r.Instance) })
	}
	if store.InLayer(b.id) {
		return i.holdFor(ctx, why, start)
	}
	if err := start(); err != nil || !r.Held && (r.Config.User == "" || why == forFiles) {
		return err
	}
	err := i.holdFor(ctx, why, func() error {
		return c.transfer(ctx, func(ctx context.Context, id string) error { return store.Give(ctx, id, i.files()) })
	})
	if err != nil {
		return err
	}
	b.update(func(r *record) { r.Held = false })
	return b.save()
}

func (c copies) push(ctx context.Context) error { return c.transfer(ctx, c.b.t.copies.Push) }

func (c copies) pull(ctx context.Context) error {
	hostPaths(c).refresh()
	return c.transfer(ctx, c.b.t.copies.Pull)
}

func (c copies) transfer(ctx context.Context, call func(ctx context.Context, container string) error) error {
	c.b.copying.Lock()
	defer c.b.copying.Unlock()
	_, err := instanceio.Retry(ctx, func(bool) (any, error) { return nil, call(ctx, c.b.id) })
	return err
}

// Kept returns the names, by ID, of the containers in a Config.Dir that may have files that the client lacks.
func Kept(dir string) (map[string]string, error) {
	all, err := records.Dir[record](dir).All()
	if err != nil {
		return nil, err
	}
	store, err := files.Open(files.Config{Dir: filepath.Join(dir, copiesDir)})
	if err != nil {
		return nil, err
	}
	names := map[string]string{}
	for _, r := range all {
		if store.Unsaved(r.ID) || r.Format == 0 && r.mayHaveChanges() {
			names[r.ID] = r.Name
		}
	}
	return names, nil
}
