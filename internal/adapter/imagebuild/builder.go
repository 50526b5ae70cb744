package imagebuild

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/platform"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Scratch is the image without files.
const Scratch = "scratch"

// Cached is reported for a step that did not have to run.
const Cached = "cached"

const defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// API is the part of *client.Client that a build uses.
type API interface {
	Connection() (connect.HTTPClient, string, connect.ClientOption)
	FollowLogs(context.Context, *skerryv1.FollowExecutionLogsRequest, func(*skerryv1.FollowExecutionLogsResponse) error) (*skerryv1.Execution, error)
}

// Builder runs the steps of one build, one at a time.
type Builder struct {
	// Patient makes it wait through outages, for as long as the context's instanceio.Patience allows.
	Patient bool
	// AwaitBase, if set, waits for the reconnecting runners that may have a base image.
	AwaitBase func(ctx context.Context, name string)
	API       API
	// Output gets the commands' untrusted output.
	Output io.Writer
	// Stderr, if it is set, gets their standard error instead.
	Stderr io.Writer
	// Report gets a line about what a step waits for, or that it was cached.
	Report func(string)
	// Network is the policy of commands, and Runner their runner or pool. Empty uses the default.
	Network, Runner string
	// Group and Hosts are those of the commands' instances. Only Hosts counts for the cache.
	Group string
	Hosts []string
	// TimeoutS limits each step. 0 uses the runner's default.
	TimeoutS uint32
	// NoCache runs every step, and replaces its cached result.
	NoCache bool
	// Pull resolves a registry's tags again.
	Pull bool
	// DockerDefaults gives commands only Docker's default variables.
	DockerDefaults bool
	// Lease is how long a step's instance outlives this process. 0 leaves it until the step's timeout.
	Lease time.Duration
	// Labels are added to the steps' instances.
	Labels map[string]string
	// Shared lets concurrent builds of one agent run an equal step once. It may be nil.
	Shared *Steps
	// ExpectsCaches must be set before the steps that precede one with a cache mount. Concurrent builds
	// then continue from the same result of each step, so that the step with the mount is equal in all.
	ExpectsCaches bool

	architecture string
	emulated     []string
	cacheMounts  *cacheMounts
	// cleanupFailed is set if an outage has outlasted the last deletion of an instance.
	cleanupFailed bool
}

func (b *Builder) images() skerryv1connect.ImageServiceClient {
	return skerryv1connect.NewImageServiceClient(b.API.Connection())
}

// From begins a stage with a stored image, one from a registry, or Scratch.
func (b *Builder) From(ctx context.Context, name string) (*Stage, error) {
	return b.FromVariant(ctx, name, "")
}

// FromVariant is From for an architecture, which may be empty. An agent's own image can have another.
func (b *Builder) FromVariant(ctx context.Context, name, architecture string) (*Stage, error) {
	site, err := b.Site(ctx)
	if err != nil {
		return nil, err
	}
	image, err := b.base(ctx, site, name, architecture)
	if err != nil {
		return nil, err
	}
	if image.HostSystem {
		return nil, fmt.Errorf("%s is a snapshot of an instance without an image; start from an image that has a system", name)
	}
	if architecture == "" || !site.emulates(architecture) {
		b.architecture = cmp.Or(b.architecture, image.Architecture)
	}
	s := &Stage{builder: b, image: image, Config: proto.CloneOf(cmp.Or(image.Config, &skerryv1.ImageConfig{}))}
	if !slices.ContainsFunc(s.Config.Env, func(pair string) bool { return strings.HasPrefix(pair, "PATH=") }) {
		s.Config.Env = append(s.Config.Env, defaultPath)
	}
	return s, nil
}

func (b *Builder) base(ctx context.Context, site Site, name, architecture string) (*skerryv1.Image, error) {
	if name == Scratch {
		return b.scratch(ctx, site.Runner, architecture)
	}
	if b.AwaitBase != nil {
		b.AwaitBase(ctx, name)
	}
	stored, err := b.list(ctx, name)
	if err != nil {
		return nil, err
	}
	switch first := cmp.Or(stored...); {
	case first != nil && (first.Agent != "" || name == first.Id):
		return first, nil
	case first == nil || b.Pull:
	case architecture == "":
		if slices.Contains(site.Native, b.architecture) { // the stages of a build should agree
			site.Native = append([]string{b.architecture}, site.Native...)
		}
		return outlast(ctx, b, func() (*skerryv1.Image, error) { return site.Choose(ctx, b.images(), name, stored) })
	case VariantFor(stored, architecture) != nil:
		return VariantFor(stored, architecture), nil
	}
	b.Report("pulling " + name)
	defer instanceio.WatchPull(ctx, b.images(), name, b.Report)()
	req := &skerryv1.PullImageRequest{Reference: name, Runner: site.Runner, Platform: platform.Name(architecture)}
	res, err := call(ctx, b, b.images().PullImage, req)
	if err != nil {
		return nil, err
	}
	if architecture == "" && site.Pool != "" { // the runner that has pulled it need not be like the pilots
		return site.Choose(ctx, b.images(), name, []*skerryv1.Image{res.Msg.Image})
	}
	return res.Msg.Image, nil
}

// Find returns the stored image with an ID or an agent's name, or nil.
func (b *Builder) Find(ctx context.Context, name string) (*skerryv1.Image, error) {
	stored, err := b.list(ctx, name)
	return cmp.Or(stored...), err
}

// list returns the images with a name. A registry's name has one for each architecture.
func (b *Builder) list(ctx context.Context, name string) ([]*skerryv1.Image, error) {
	res, err := outlast(ctx, b, func() (*skerryv1.ListImagesResponse, error) {
		res, err := b.images().ListImages(ctx, connect.NewRequest(&skerryv1.ListImagesRequest{Image: name}))
		if err != nil {
			return nil, err
		}
		return res.Msg, instanceio.Unreachable(name, res.Msg)
	})
	switch {
	case connect.CodeOf(err) == connect.CodeNotFound:
		return nil, nil
	case err == nil && res.GetMissingId() != "": // a registry's image of that name is no substitute
		return nil, fmt.Errorf("no runner that you may use has your image %.200q; build or load it again, or remove the name with skerry image delete", name)
	}
	return res.GetImages(), err
}

// scratch stores an image with one empty layer.
func (b *Builder) scratch(ctx context.Context, runner, arch string) (_ *skerryv1.Image, err error) {
	if arch == "" {
		if arch, err = b.Architecture(ctx); err != nil {
			return nil, err
		}
	}
	name := instanceio.CachePrefix + "scratch-" + arch
	if image, err := b.Find(ctx, name); image != nil || err != nil {
		return image, err
	}
	layer := string(make([]byte, 1024))
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, file := range [][2]string{
		{"manifest.json", `[{"Config":"config.json","Layers":["layer.tar"]}]`}, {"layer.tar", layer},
		{"config.json", fmt.Sprintf(`{"os":"linux","architecture":%q,"rootfs":{"type":"layers","diff_ids":["sha256:%x"]}}`, arch, sha256.Sum256([]byte(layer)))},
	} {
		err = cmp.Or(err, writeEntry(w, &tar.Header{Name: file[0], Mode: 0o644, Size: int64(len(file[1]))}, strings.NewReader(file[1])))
	}
	if err := cmp.Or(err, w.Close()); err != nil {
		return nil, err
	}
	res, err := outlast(ctx, b, func() (*skerryv1.UploadImageResponse, error) {
		first := &skerryv1.UploadImageRequest{Runner: runner, Platform: platform.Name(arch)}
		return instanceio.Send(ctx, b.images().UploadImage, first, bytes.NewReader(archive.Bytes()),
			func(data []byte) *skerryv1.UploadImageRequest { return &skerryv1.UploadImageRequest{Data: data} })
	})
	if err != nil {
		return nil, err
	}
	return b.tag(ctx, &skerryv1.TagImageRequest{Image: res.Image.GetId(), Name: name, Cache: true})
}

func (b *Builder) tag(ctx context.Context, req *skerryv1.TagImageRequest) (*skerryv1.Image, error) {
	res, err := call(ctx, b, b.images().TagImage, req)
	if b.Patient && connect.CodeOf(err) == connect.CodeNotFound {
		b.awaitImage(ctx, req.Image)
		res, err = call(ctx, b, b.images().TagImage, req)
	}
	if err != nil {
		return nil, err
	}
	return res.Msg.Image, nil
}

func writeEntry(w *tar.Writer, h *tar.Header, content io.Reader) error {
	err := w.WriteHeader(h)
	if err == nil && h.Size > 0 {
		_, err = io.CopyN(w, content, h.Size)
	}
	return err
}
