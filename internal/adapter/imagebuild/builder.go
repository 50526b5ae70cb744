package imagebuild

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/adapter/instanceio"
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

	architecture string
	// cleared are the cache mounts that NoCache has emptied.
	cleared []string
}

func (b *Builder) images() skerryv1connect.ImageServiceClient {
	return skerryv1connect.NewImageServiceClient(b.API.Connection())
}

// From begins a stage with a stored image, one from a registry, or Scratch.
func (b *Builder) From(ctx context.Context, name string) (*Stage, error) {
	image, err := b.base(ctx, name)
	if err != nil {
		return nil, err
	}
	if image.HostSystem {
		return nil, fmt.Errorf("%s is a snapshot of an instance without an image; start from an image that has a system", name)
	}
	b.architecture = cmp.Or(b.architecture, image.Architecture)
	s := &Stage{builder: b, image: image, Config: proto.CloneOf(cmp.Or(image.Config, &skerryv1.ImageConfig{}))}
	if !slices.ContainsFunc(s.Config.Env, func(pair string) bool { return strings.HasPrefix(pair, "PATH=") }) {
		s.Config.Env = append(s.Config.Env, defaultPath)
	}
	return s, nil
}

func (b *Builder) base(ctx context.Context, name string) (*skerryv1.Image, error) {
	if name == Scratch {
		return b.scratch(ctx)
	}
	if b.AwaitBase != nil {
		b.AwaitBase(ctx, name)
	}
	image, err := b.Find(ctx, name)
	if err != nil || image != nil && (!b.Pull || image.Agent != "" || name == image.Id) {
		return image, err
	}
	_, runner, err := b.Target(ctx)
	if err != nil {
		return nil, err
	}
	b.Report("pulling " + name)
	defer instanceio.WatchPull(ctx, b.images(), name, b.Report)()
	res, err := call(ctx, b, b.images().PullImage, &skerryv1.PullImageRequest{Reference: name, Runner: runner})
	if err != nil {
		return nil, err
	}
	return res.Msg.Image, nil
}

// Find returns a stored image, or nil.
func (b *Builder) Find(ctx context.Context, name string) (*skerryv1.Image, error) {
	res, err := call(ctx, b, b.images().ListImages, &skerryv1.ListImagesRequest{Image: name})
	if connect.CodeOf(err) == connect.CodeNotFound || err == nil && len(res.Msg.Images) == 0 {
		return nil, nil //nolint:nilnil // a miss is no error
	} else if err != nil {
		return nil, err
	}
	// A reference names one image per architecture.
	near := slices.IndexFunc(res.Msg.Images, func(m *skerryv1.Image) bool {
		return slices.Contains(m.Runners, b.Runner) || b.Runner == "" && m.Architecture == b.architecture
	})
	return res.Msg.Images[max(near, 0)], nil
}

// Architecture returns that of the build's first image, or else that of a runner.
func (b *Builder) Architecture(ctx context.Context) (string, error) {
	if b.architecture != "" {
		return b.architecture, nil
	}
	architecture, _, err := b.Target(ctx)
	if err == nil && architecture == "" {
		err = errors.New("the architecture is unknown, because no runner is up")
	}
	b.architecture = architecture
	return architecture, err
}

// Target returns Runner's architecture, and its name unless it is a pool, which stores no images
// itself. A pool without pilots is taken to have the architecture of the runners that pull for it.
func (b *Builder) Target(ctx context.Context) (architecture, runner string, _ error) {
	res, err := call(ctx, b, skerryv1connect.NewRunnerServiceClient(b.API.Connection()).ListRunners, &skerryv1.ListRunnersRequest{})
	if err != nil {
		return "", "", err
	}
	var other string
	for _, r := range res.Msg.Runners {
		if r.Name == b.Runner {
			runner = r.Name
		}
		if r.State != skerryv1.RunnerUp {
			continue
		}
		if other = cmp.Or(other, r.GetInstances().GetArchitecture()); b.Runner == "" || b.Runner == r.Name || b.Runner == r.Pool {
			architecture = cmp.Or(architecture, r.GetInstances().GetArchitecture())
		}
	}
	return cmp.Or(architecture, other), runner, nil
}

// scratch stores an image with one empty layer.
func (b *Builder) scratch(ctx context.Context) (*skerryv1.Image, error) {
	arch, err := b.Architecture(ctx)
	if err != nil {
		return nil, err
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
	_, runner, err := b.Target(ctx)
	if err != nil {
		return nil, err
	}
	res, err := instanceio.Send(ctx, b.images().UploadImage, &skerryv1.UploadImageRequest{Runner: runner}, &archive,
		func(data []byte) *skerryv1.UploadImageRequest { return &skerryv1.UploadImageRequest{Data: data} })
	if err != nil {
		return nil, err
	}
	return b.tag(ctx, &skerryv1.TagImageRequest{Image: res.Image.GetId(), Name: name, Cache: true})
}

func (b *Builder) tag(ctx context.Context, req *skerryv1.TagImageRequest) (*skerryv1.Image, error) {
	res, err := call(ctx, b, b.images().TagImage, req)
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
