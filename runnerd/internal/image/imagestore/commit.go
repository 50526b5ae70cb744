package imagestore

import (
	"bufio"
	"context"
	"errors"
	"io"
	"maps"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// maxSnapshotLayers is how many snapshots are stacked before they are squashed into one.
	maxSnapshotLayers = 16
	// emptyLayerBytes is the size of a tar archive without entries.
	emptyLayerBytes = 1024
)

// Commit stores a root's changes as a new image of the agent. parentID is the root's image,
// or "" for an instance without one. A nil config keeps the parent's.
func (s *Store) Commit(ctx context.Context, agent, parentID string, root layer.Root, name string, config *skerryv1.ImageConfig) (*skerryv1.Image, error) {
	named, err := parseName(name)
	if err = errors.Join(err, checkNewConfig(config)); err != nil {
		return nil, explain("", err)
	}
	if err := s.Finish(ctx, parentID); err != nil {
		return nil, err
	}
	img, err := s.storing(ctx, agent, "instance", func(j *job) (*image, error) {
		d := draft{hostSystem: true, blobs: map[digest.Digest]blob{}}
		d.config.Platform = ocispec.Platform{OS: "linux", Architecture: runtime.GOARCH}
		if parentID == "" {
			root.Lower = nil
		} else if d, err = s.draftOf(ctx, s.catalog.byID(parentID, j.holder), parentID); err != nil {
			return nil, err
		}
		if root.OnDemand != nil || s.Guard.Lost(root.Lower, time.Now()) { // the comparison needs all of the image's files
			parent, err := s.hold(ctx, agent, parentID, j.holder)
			if err != nil {
				return nil, err
			}
			root.Lower, root.OnDemand = parent.Lower, parent.OnDemand
		}
		changes, err := j.diff(ctx, root, topDirs(root, d.squash()))
		if err != nil {
			return nil, err
		}
		d.push(changes)
		d.config.Created = new(time.Now().UTC())
		return d.put(ctx, s.cas, config, record{Agent: agent, Parent: parentID, OwnBytes: changes.size, Names: named.names(false)})
	})
	if err != nil {
		return nil, err
	}
	return img.message(), nil
}

// Finish is Borrower.Finish. A caller of Commit can use it to keep a long copy out of an instance's pause.
func (s *Store) Finish(ctx context.Context, id string) error { return s.Borrower.Finish(ctx, id) }

func checkNewConfig(c *skerryv1.ImageConfig) error {
	if err := checkConfig(c); err != nil {
		return problem.Invalid("config", "shorten or correct it", "is not valid for an image: %v", err)
	}
	// They have their own limit, because Docker lists each port of a range.
	if len(strings.Join(slices.Concat(c.GetExposedPorts(), c.GetVolumes()), " ")) > 1<<20 {
		return problem.Limit("config", "1 MiB of exposed ports and volumes", "list fewer")
	}
	if i := slices.IndexFunc(c.GetEnv(), func(pair string) bool { return strings.Index(pair, "=") < 1 }); i >= 0 {
		return problem.Invalid("config.env", "write NAME=VALUE", "%.100q is not a variable", c.GetEnv()[i])
	}
	return nil
}

// diff stores and unpacks a root's changes as they are read.
func (j *job) diff(ctx context.Context, root layer.Root, squash int) (b blob, err error) {
	err = readChanges(ctx, root, squash, func(archive io.Reader) error {
		_, err := j.store.trees.create(ctx, j.splitAndExtract(ctx, archive, "", &b))
		return err
	})
	return b, err
}

// readChanges passes the result of root.Squash to use.
func readChanges(ctx context.Context, root layer.Root, squash int, use func(archive io.Reader) error) error {
	out, in := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		in.CloseWithError(root.Squash(ctx, in, squash))
	}()
	err := use(bufio.NewReaderSize(out, 32<<10))
	_ = out.Close()
	<-done
	return err
}

// draft is an image that is being derived from another. Its layers have no repeats.
type draft struct {
	config     configDocument
	layers     []ocispec.Descriptor
	blobs      map[digest.Digest]blob
	hostSystem bool
}

func (s *Store) draftOf(ctx context.Context, img *image, text string) (draft, error) {
	if img == nil {
		return draft{}, notStored(fieldImage, text)
	}
	c, err := readContents(ctx, s.cas, img.blobs, img.Manifest)
	if err != nil {
		return draft{}, err
	}
	d := draft{config: c.config, blobs: maps.Clone(img.blobs), hostSystem: img.fixed.GetHostSystem()}
	d.config.History, d.config.RootFS.DiffIDs = nil, nil
	for _, i := range slices.Backward(c.manifest.stack()) {
		d.layers, d.config.RootFS.DiffIDs = append(d.layers, c.manifest.Layers[i]), append(d.config.RootFS.DiffIDs, c.config.RootFS.DiffIDs[i])
	}
	return d, nil
}

// squash removes the top layers if there are too many for another, and returns their number.
func (d *draft) squash() (n int) {
	for n < len(d.layers) && d.layers[len(d.layers)-1-n].Annotations[snapshotKey] != "" {
		n++
	}
	if n < maxSnapshotLayers && len(d.layers) < maxLayers {
		return 0
	}
	n = max(n, 1)
	keep := len(d.layers) - n
	d.layers, d.config.RootFS.DiffIDs = d.layers[:keep], d.config.RootFS.DiffIDs[:keep]
	return n
}

func (d *draft) push(b blob) {
	if b.size == emptyLayerBytes && len(d.layers) > 0 {
		return
	}
	sum := b.digest
	d.blobs[sum], d.config.RootFS.DiffIDs = b, append(d.config.RootFS.DiffIDs, sum)
	d.layers = append(d.layers, ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayer, Digest: sum, Size: b.size, Annotations: map[string]string{snapshotKey: "true"}})
}

func (d *draft) put(ctx context.Context, store *cas.Store, config *skerryv1.ImageConfig, r record) (*image, error) {
	setConfig(&d.config.Config, config)
	c, err := encode(d.config, d.layers, d.hostSystem)
	if err != nil {
		return nil, err
	}
	return putImage(ctx, store, c, d.blobs, r)
}
