package images

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/jsonstream"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/adapter/imagebuild/dockerfile"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/platform"
	"skerry.internal/internal/format/imagearchive"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// plainFile is a client's archive in a temporary file, without its compression.
type plainFile struct {
	file  *os.File
	layer ocispec.Descriptor
}

// withPlainFile removes the file when use returns. It writes no more than the runners accept for a number of images.
func (u uploader) withPlainFile(ctx context.Context, body io.Reader, images int64, use func(plainFile) error) error {
	b := imagebuild.Builder{API: u.cluster.API, Runner: u.runner}
	site, err := instanceio.Retry(ctx, func(bool) (imagebuild.Site, error) { return b.Site(ctx) })
	if err != nil {
		return err
	}
	limit := min(site.MaxImageBytes, (math.MaxInt64-1)/images) * images
	file, err := os.CreateTemp("", "skerry-archive-")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	os.Remove(file.Name()) // where the system allows it, a killed listener leaves nothing
	layer := ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayer}
	sum := digest.SHA256.Digester()
	err = dockerfile.Decompress(body, func(plain io.Reader) (err error) {
		layer.Size, err = io.Copy(io.MultiWriter(file, sum.Hash()), io.LimitReader(plain, limit+1))
		return err
	})
	if err != nil {
		return protocol.Errorf(http.StatusBadRequest, "the archive was not received: %v; check the file, and the free space in the listener's TMPDIR", err)
	}
	if layer.Size > limit {
		return problem.Limit("", fmt.Sprintf("%d bytes (images.max_bytes)", site.MaxImageBytes), "use a smaller image, or ask the operator to raise the limit")
	}
	layer.Digest = sum.Digest()
	return use(plainFile{file, layer})
}

func (f plainFile) open() io.Reader { return io.NewSectionReader(f.file, 0, f.layer.Size) }

// uploader stores archives on a runner, which may be "".
type uploader struct {
	cluster *protocol.Cluster
	runner  string
	// architecture selects a variant. It may be "".
	architecture string
}

// send returns the image with only the names that the upload has given it.
func (u uploader) send(ctx context.Context, name string, archive io.Reader) (*skerryv1.Image, error) {
	res, err := instanceio.Send(ctx, u.cluster.API.Images.UploadImage, &skerryv1.UploadImageRequest{Runner: u.runner, Name: name, Platform: platform.Name(u.architecture)}, archive,
		func(data []byte) *skerryv1.UploadImageRequest { return &skerryv1.UploadImageRequest{Data: data} })
	if err != nil {
		return nil, err
	}
	res.Image.Names = slices.DeleteFunc(res.Image.Names, func(name string) bool { return slices.Contains(res.EarlierNames, name) })
	return res.Image, nil
}

// produce uploads what write writes, and repeats that during an outage.
func (u uploader) produce(ctx context.Context, name string, write func(io.Writer) error) (*skerryv1.Image, error) {
	return instanceio.Retry(ctx, func(bool) (*skerryv1.Image, error) {
		archive := instanceio.Pipe(write)
		defer archive.Close()
		return u.send(ctx, name, archive)
	})
}

// load returns the images that it has stored, also after an error. An upload takes one image,
// so it splits an archive whose start lists several.
func (u uploader) load(ctx context.Context, body io.Reader) (loaded []*skerryv1.Image, _ error) {
	const maxStart = 4 << 20
	var start bytes.Buffer
	var index []imagearchive.Image
	_ = dockerfile.Decompress(io.TeeReader(io.LimitReader(body, maxStart), &start), func(plain io.Reader) (err error) { // the runner judges any other archive
		index, err = imagearchive.ReadIndex(plain)
		return err
	})
	body = io.MultiReader(&start, body)
	if len(index) < 2 {
		m, err := u.send(ctx, "", body)
		if err != nil {
			return nil, err
		}
		return []*skerryv1.Image{m}, nil
	}
	err := u.withPlainFile(ctx, body, int64(len(index)), func(f plainFile) error {
		for _, image := range index {
			m, err := u.produce(ctx, "", func(to io.Writer) error { return f.extractImage(to, image) })
			if err != nil {
				return err
			}
			loaded = append(loaded, m)
		}
		return nil
	})
	return loaded, err
}

func (f plainFile) extractImage(to io.Writer, image imagearchive.Image) error {
	out, err := imagearchive.NewWriter(to, image)
	if err != nil {
		return err
	}
	if err := out.CopyBlobs(f.open()); err != nil {
		return protocol.Errorf(http.StatusBadRequest, "the archive is incomplete (%v); save it again", err)
	}
	return out.Close()
}

// importedConfig is an image's configuration with Docker's further fields.
type importedConfig struct {
	ocispec.Image
	Config *container.Config `json:"config"`
}

// writeAsLayer writes an image whose only layer is the file.
func (f plainFile) writeAsLayer(to io.Writer, c importedConfig) error {
	c.RootFS = ocispec.RootFS{Type: "layers", DiffIDs: []digest.Digest{f.layer.Digest}}
	config, err := json.Marshal(c)
	if err != nil {
		return err
	}
	m := ocispec.Manifest{MediaType: ocispec.MediaTypeImageManifest, Config: imagearchive.Descriptor(ocispec.MediaTypeImageConfig, config), Layers: []ocispec.Descriptor{f.layer}}
	m.SchemaVersion = 2
	manifest, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return imagearchive.WriteImage(to, manifest, config, m.Layers, func(_ int, to io.Writer) error {
		_, err := io.Copy(to, f.open())
		return err
	})
}

// importFiles serves docker import.
func (s fetcher) importFiles(w http.ResponseWriter, r *http.Request) (err error) {
	// The SDK reads no response before it has sent the archive.
	defer func() { _, _ = io.Copy(io.Discard, r.Body) }()
	ctx, query, name := r.Context(), r.URL.Query(), ""
	if query.Get("fromSrc") != "-" {
		return protocol.Unsupported("docker import from a URL", "download the archive, and name the file")
	}
	if query.Get("repo") != "" {
		if name, err = newName(query.Get("repo"), query.Get("tag")); err != nil {
			return err
		}
	}
	settings := merged()
	if err := dockerfile.Change(ctx, settings, query["changes"]); err != nil {
		return protocol.Errorf(http.StatusBadRequest, "%v", err)
	}
	architecture, runner, err := target(ctx, s.catalog.cluster)
	if err != nil {
		return err
	}
	asked, err := Requested(r)
	if err != nil {
		return err
	}
	architecture = cmp.Or(asked, architecture)
	now := new(time.Now().UTC())
	config := importedConfig{ocispec.Image{Created: now, Platform: ocispec.Platform{OS: "linux", Architecture: architecture},
		History: []ocispec.History{{Created: now, Comment: query.Get("message")}}}, Config(settings)}
	u := uploader{s.catalog.cluster, runner, architecture}
	return u.withPlainFile(ctx, r.Body, 1, func(f plainFile) error {
		m, err := u.produce(ctx, name, func(to io.Writer) error { return f.writeAsLayer(to, config) })
		if err != nil {
			return err
		}
		s.catalog.event(events.ActionImport, m.Id, m.Id)
		(&stream{w: w}).send(jsonstream.Message{Status: m.Id})
		return nil
	})
}
