package launch

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/image/emulation"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/sandbox"
)

// storedImageHook gives a command a read-only image from the runner's store.
func storedImageHook(store *imagestore.Store) hook {
	var pulling sync.Map // execution id to image
	return hook{
		acquire: func(ctx context.Context, record *skerryv1.Execution, l execution.Launch) error {
			if l.Image == "" {
				return nil
			}
			if l.ImageFromHome && !store.HoldStored(record.Agent, l.Image, record.Id) {
				return refuse("the image %s, which comes from the workspace's home, is not on the visited runner; run the command again", l.Image)
			}
			pulling.Store(record.Id, l.Image)
			defer pulling.Delete(record.Id)
			_, err := store.Flat(decodelimit.WithCaller(ctx, l.Resources.Family), record.Agent, l.Image, record.Id, nil, nil)
			return refuseImage(err)
		},
		waitingFor: func(id string) string {
			if name, ok := pulling.Load(id); ok {
				return "image: " + cmp.Or(store.WaitingFor(name.(string)), "pulling "+name.(string))
			}
			return ""
		},
		apply: func(r *request, p *sandbox.Policy) error {
			if r.Image != "" { // later hooks mount other files for an image
				p.Image, p.Root = r.Image, &sandbox.Root{}
			}
			return nil
		},
		complete: func(ctx context.Context, r *request, p *sandbox.Policy) error {
			if r.Image == "" {
				return nil
			}
			dirs, files := p.MountPoints()
			flat, err := store.Flat(ctx, r.workspace.Agent, r.Image, r.id, dirs, files)
			if err != nil {
				return refuseImage(err)
			}
			p.Root.Dir, p.Root.Env = flat.Lower[0], flat.Image.GetConfig().GetEnv()
			p.Root.OnDemand = flat.OnDemand.For(r.workspace.Agent, r.Resources.Family)
			if p.Root.Emulator, err = store.Emulators.Handler(flat.Image.Architecture); err != nil {
				return refuseImage(err)
			}
			return recordImage(r.dir, flat.Image)
		},
		resume: func(r *request) error {
			if r.Image == "" {
				return nil
			}
			id, err := os.ReadFile(filepath.Join(r.dir, live.ImageFile))
			if err == nil {
				_, err = store.Hold(string(id), r.id)
			}
			return err
		},
		release: func(id string) {
			if _, err := ids.Parse(ids.Instance, id); err != nil { // a stopped instance keeps its image
				store.Release(id)
			}
		},
	}
}

// imageMountHook mounts further images in an instance, which holds them.
func imageMountHook(store *imagestore.Store) hook {
	return hook{complete: func(_ context.Context, r *request, p *sandbox.Policy) error {
		for _, image := range r.Instance.Sandbox.Images {
			image.Mount.Dir = store.Guard.Locate(image.Mount.Dir)
			p.Root.Scratch = append(slices.Clip(p.Root.Scratch), image.Mount)
		}
		return nil
	}}
}

// emulatorHook gives the sandboxes of an emulated instance their emulator.
func emulatorHook(store *imagestore.Store) hook {
	return hook{complete: func(_ context.Context, r *request, p *sandbox.Policy) (err error) {
		if r.Instance.Emulated != "" {
			p.Root.Emulator, err = store.Emulators.Handler(r.Instance.Emulated)
		}
		return refuseImage(err)
	}}
}

func recordImage(dir string, image *skerryv1.Image) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if emulated := emulation.Foreign(image.Architecture); emulated != "" {
		if err := os.WriteFile(filepath.Join(dir, live.EmulatedFile), []byte(emulated), 0o600); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(dir, live.ImageFile), []byte(image.Id), 0o600)
}

func refuseImage(err error) error {
	if p, ok := errors.AsType[*problem.Error](err); ok {
		return errors.Join(refuse("%s; %s", p.Message, p.Remedy), p)
	}
	return err
}
