package instancehost

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// storedFile is all that a storage runner has in a volume's directory.
const storedFile = "stored.json"

// storedVolume is its content. Image is empty for a volume that was lost.
type storedVolume struct {
	Image  string `json:"image"`
	Holder string `json:"holder"`
	Bytes  int64  `json:"bytes"`
}

func readStored(dir string) (stored storedVolume, _ error) {
	data, err := os.ReadFile(filepath.Join(dir, storedFile))
	if err != nil {
		return stored, err
	}
	err = json.Unmarshal(data, &stored)
	return stored, err
}

// HoldStored keeps the images of the volumes below dir. Call it before the image store starts to evict.
func (v Volumes) HoldStored(ctx context.Context, dir string, log *slog.Logger) {
	files, _ := fs.Glob(os.DirFS(dir), "*/*/"+storedFile) // the pattern is valid
	for _, file := range files {
		volume := filepath.Dir(file)
		if _, err := v.Export(ctx, filepath.Dir(volume), filepath.Join(dir, volume)); err != nil {
			log.WarnContext(ctx, "a named volume has no files", "volume", volume, "err", err)
		}
	}
}

// Export implements volumes.Archives. Only a pilot that is ending makes a new image, which ends with it.
func (v Volumes) Export(ctx context.Context, agent, dir string) (*skerryv1.StoredImage, error) {
	switch stored, err := readStored(dir); {
	case err == nil && stored.Image == "":
		return nil, problem.New(connect.CodeDataLoss, problem.PilotLost, "to continue with an empty one, delete it, for example with docker volume rm",
			"named volume %q was lost, because its pilot ended before it was saved", filepath.Base(dir))
	case err == nil:
		return v.Images.Hide(ctx, agent, stored.Image, stored.Holder)
	case !errors.Is(err, os.ErrNotExist):
		return nil, err
	}
	if err := v.Create(ctx, dir); err != nil { // its only start may have failed
		return nil, err
	}
	root, err := v.open(ctx, dir)
	if err != nil {
		return nil, err
	}
	image, err := v.Images.Commit(ctx, agent, "", root, "", nil)
	if err != nil {
		return nil, err
	}
	v.Images.Release(dir) // that of an earlier attempt
	return v.Images.Hide(ctx, agent, image.Id, dir)
}

// Import implements volumes.Archives.
func (v Volumes) Import(ctx context.Context, agent, dir, image string, size int64) (err error) {
	stored := storedVolume{Image: image, Holder: "volume/" + rand.Text(), Bytes: size}
	defer func() {
		if err != nil || !v.StoreOnly {
			v.Images.Release(stored.Holder)
		}
	}()
	if image != "" {
		if _, err := v.Images.Hide(ctx, agent, image, stored.Holder); err != nil {
			return err
		}
	}
	if !v.StoreOnly {
		return v.unpack(ctx, dir, stored)
	}
	data, err := json.Marshal(stored)
	if err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dir, storedFile), data, 0o600)
}

func (v Volumes) unpack(ctx context.Context, dir string, stored storedVolume) error {
	image, err := v.Images.Hold(stored.Image, stored.Holder)
	if err != nil {
		return err
	}
	root, err := v.open(ctx, dir)
	if err != nil {
		return err
	}
	root.Lower = image.Lower
	if _, err := root.Create(ctx); err != nil {
		return err
	}
	parent, err := os.Open(filepath.Dir(dir))
	if err != nil {
		return err
	}
	defer parent.Close()
	return atomicfile.SyncTrees(parent, filepath.Base(dir)) // the other copy is deleted next
}
