package images

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/jsonstream"
	"github.com/moby/moby/api/types/registry"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/platform"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// progressEvery is also how long a pull can still fail with a status code.
const progressEvery = 5 * time.Second

// fetcher gets images from registries and archives.
type fetcher struct{ catalog *catalog }

// target returns the architecture of the listener's runner or pool, and the name of a runner.
func target(ctx context.Context, c *protocol.Cluster) (architecture, runner string, err error) {
	b := imagebuild.Builder{API: c.API, Runner: c.Runner}
	runner, err = instanceio.Retry(ctx, func(bool) (runner string, err error) {
		architecture, runner, err = b.Target(ctx)
		return runner, err
	})
	return architecture, runner, err
}

func warnOfCredentials(c *protocol.Cluster, r *http.Request) {
	text, _ := base64.URLEncoding.DecodeString(cmp.Or(r.Header.Get(registry.AuthHeader), r.Header.Get("X-Registry-Config")))
	if keys := strings.ToLower(string(text)); strings.Contains(keys, `"password"`) || strings.Contains(keys, `token"`) {
		c.Warn("the client's registry credentials are not used; runners pull with images.credentials_file")
	}
}

func (s fetcher) create(w http.ResponseWriter, r *http.Request) error {
	from, tag := r.URL.Query().Get("fromImage"), r.URL.Query().Get("tag")
	if from == "" {
		return s.importFiles(w, r)
	}
	name, err := withTag(from, tag)
	if err != nil {
		return err
	}
	if tag == "" && from == repository(from) {
		return protocol.Unsupported("pulling all tags", "name a tag")
	}
	old, err := s.catalog.named(r.Context(), name)
	if err != nil {
		return err
	}
	out := &stream{w: w}
	stop := showProgress(r.Context(), s.catalog.cluster, out, name)
	m, err := s.pull(r, name)
	otherVariant := r.URL.Query().Get("platform") != "" && old.GetArchitecture() != m.GetArchitecture()
	if err == nil && old.GetAgent() != "" && old.Id != m.Id && !otherVariant && !isDigest(name) { // the agent's name comes first
		err = editor(s).addName(r.Context(), m.Id, name)
	}
	stop(err == nil)
	s.catalog.failedPulls.note(name, err, out.lines != nil)
	if err != nil {
		return out.fail(err)
	}
	s.catalog.hidden.Delete(name)
	s.catalog.pulled.Store(name, m.Architecture)
	s.catalog.cluster.Events.Add(events.ImageEventType, events.ActionPull, name, map[string]string{"name": repository(name)})
	status := "Downloaded newer image"
	if old.GetId() == m.Id {
		status = "Image is up to date"
	}
	out.send(jsonstream.Message{Status: "Digest: " + m.Id})
	out.send(jsonstream.Message{Status: "Status: " + status + " for " + name})
	return nil
}

// showProgress reports the time, because PullImage reports no bytes.
func showProgress(ctx context.Context, c *protocol.Cluster, out *stream, name string) (stop func(complete bool)) {
	tag := name[len(repository(name))+1:]
	begin := sync.OnceFunc(func() { out.send(jsonstream.Message{ID: tag, Status: "Pulling from " + repository(name)}) })
	show := func(status string) {
		begin()
		out.send(jsonstream.Message{ID: "layers", Status: status, Progress: &jsonstream.Progress{}})
	}
	ctx, cancel := context.WithCancel(ctx)
	var showing sync.WaitGroup
	showing.Go(func() {
		for began := time.Now(); pause.For(ctx, progressEvery); {
			why := instanceio.PullWait(ctx, c.API.Images, name)
			if why != "" { // the SDK does not show the stream
				c.Warn("a pull is " + why)
			}
			show(fmt.Sprintf("%s (%s)", cmp.Or(why, "Downloading"), time.Since(began).Round(time.Second)))
		}
	})
	return func(complete bool) {
		cancel()
		showing.Wait()
		if complete {
			show("Pull complete")
		}
	}
}

func (s fetcher) pull(r *http.Request, name string) (*skerryv1.Image, error) {
	ctx, cluster := r.Context(), s.catalog.cluster
	warnOfCredentials(cluster, r)
	architecture, err := Requested(r)
	if err != nil {
		return nil, err
	}
	_, runner, err := target(ctx, cluster)
	if err != nil {
		return nil, err
	}
	m, err := pullTo(ctx, cluster, runner, name, architecture)
	if err != nil {
		return nil, err
	}
	return m, checkPlatform(r, m.Architecture) // an older coordinator ignores the platform
}

func pullTo(ctx context.Context, cluster *protocol.Cluster, runner, name, architecture string) (*skerryv1.Image, error) {
	req := &skerryv1.PullImageRequest{Reference: name, Runner: runner, Platform: platform.Name(architecture)}
	if runner == "" {
		req.Pool = cluster.Runner
	}
	res, err := instanceio.Retry(ctx, func(bool) (*connect.Response[skerryv1.PullImageResponse], error) {
		res, err := cluster.API.Images.PullImage(ctx, connect.NewRequest(req))
		if problem.Of(err).GetReason() == problem.UpstreamFailed {
			cluster.ReportFailure(ctx, "pull "+name, err)
		}
		return res, pullError(name, err)
	})
	if err != nil {
		return nil, err
	}
	return res.Msg.Image, nil
}

// pullError uses the words by which the SDK recognizes a missing image.
func pullError(name string, err error) error {
	switch code, p := connect.CodeOf(err), problem.Of(err); {
	case p.GetField() == "pool" || p.GetField() == "runner", p.GetReason() == problem.NoRunner:
	case p.GetReason() == problem.Unsupported && p.GetField() == "": // a refusal by the allowlist names the field
		return protocol.Errorf(http.StatusNotFound, "no matching manifest for %s: %s", name, protocol.Message(err))
	case code == connect.CodeNotFound || code == connect.CodeFailedPrecondition:
		return protocol.Errorf(http.StatusNotFound, "pull access denied for %s, repository does not exist or is not allowed: %s", name, protocol.Message(err))
	case p.GetReason() == problem.UpstreamFailed: // the runner has already retried
		return protocol.Errorf(http.StatusInternalServerError, "%s", protocol.Message(err))
	}
	return err
}

func (s fetcher) distribution(w http.ResponseWriter, r *http.Request) error {
	name, err := familiar(r.PathValue("name"))
	if err != nil {
		return err
	}
	s.catalog.cluster.Warn("asking a registry about an image pulls it, and reports only the runner's platform")
	m, err := s.pull(r, name)
	if err != nil {
		return err
	}
	return protocol.JSON(w, http.StatusOK, registry.DistributionInspect{Platforms: []ocispec.Platform{{OS: "linux", Architecture: m.Architecture}},
		Descriptor: ocispec.Descriptor{MediaType: ocispec.MediaTypeImageManifest, Digest: digest.Digest(m.Id)}})
}

func (s fetcher) load(w http.ResponseWriter, r *http.Request) error {
	architecture, err := Requested(r)
	if err != nil {
		return err
	}
	_, runner, err := target(r.Context(), s.catalog.cluster)
	if err != nil {
		return err
	}
	loaded, err := uploader{s.catalog.cluster, runner, architecture}.load(r.Context(), r.Body)
	out := &stream{w: w, lines: protocol.Lines(w)} // the SDK expects a bad archive's error there
	for _, m := range loaded {
		s.catalog.event(events.ActionLoad, m.Id, m.Id)
		for _, name := range ownNames(m) {
			name, _ = familiar(name) // the runner has parsed it
			out.println("Loaded image: " + name)
		}
		if len(ownNames(m)) == 0 {
			out.println("Loaded image ID: " + m.Id)
		}
	}
	if err != nil {
		return out.fail(err)
	}
	return nil
}
