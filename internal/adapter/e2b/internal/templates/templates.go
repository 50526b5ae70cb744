// Package templates serves E2B's templates and snapshots as an agent's images. A tag is the
// image name e2b/NAME:TAG. Uploads are images in the build cache.
//
// A build imitates E2B's. Before the steps, it gives "user" the files of /etc/skel and the group sudo or
// wheel, and removes the passwords of user and root. After the steps, it gives /home/user to that user, and
// opens /usr/local and /code to all. It leaves most files of a large /usr/local unchanged, because a change
// of mode would copy each of them into the template.
//
// A tag moves when its build is ready. If a listener stops, its builds end about 30 seconds later, and the
// next build takes their finished steps from the cache.
//
// Builds of one template can run concurrently, and one listener runs their identical steps once. A CMD that
// only idles, such as "sleep infinity", is left out, because the SDKs would delay each start by 20 seconds for it.
package templates

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/buildrecord"
)

const (
	baseTemplate = "base"
	// sdkBaseImage is what the SDKs send for from_base_image, and for a template that names no image.
	sdkBaseImage = "e2bdev/base"
)

type server struct {
	store
	cfg    protocol.Config
	sealer protocol.Sealer
	log    *slog.Logger

	mu    sync.Mutex
	steps map[string]*imagebuild.Steps // by agent
}

// Mount adds the routes. Requests to keyed have their caller's token, and those to open have none.
func Mount(keyed, open *http.ServeMux, api *client.Client, cfg protocol.Config, sealer protocol.Sealer, log *slog.Logger) {
	s := &server{store: store{api}, cfg: cfg, sealer: sealer, log: log, steps: map[string]*imagebuild.Steps{}}
	for pattern, handler := range map[string]protocol.Handler{
		"POST /v3/templates":                          s.register,
		"GET /templates/{name}/files/{hash}":          s.uploadLink,
		"POST /v2/templates/{name}/builds/{build}":    named(s.start),
		"GET /templates/{name}/builds/{build}/status": named(s.status),
		"GET /templates/{name}/{part}":                s.read,
		"GET /v2/templates":                           s.listTemplates,
		"GET /v2/templates/{name}":                    named(s.info),
		"DELETE /templates/{name}":                    named(s.delete),
		"POST /templates/tags":                        s.assignTags,
		"DELETE /templates/tags":                      s.removeTags,
		"POST /sandboxes/{sandbox}/snapshots":         s.snapshot,
		"GET /snapshots":                              s.listSnapshots,
	} {
		keyed.Handle(pattern, handler)
	}
	open.Handle("PUT "+uploadRoute, protocol.Handler(s.upload))
}

// named parses the template in a route.
func named(handle func(w http.ResponseWriter, r *http.Request, n name, tag string) error) protocol.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		n, tag, err := parseName("template", r.PathValue("name"))
		if err != nil {
			return protocol.Errorf(http.StatusNotFound, "%v", err)
		}
		return handle(w, r, n, tag)
	}
}

// read separates routes that overlap.
func (s *server) read(w http.ResponseWriter, r *http.Request) error {
	switch part := r.PathValue("part"); {
	case r.PathValue("name") == "aliases":
		r.SetPathValue("name", part)
		return named(s.alias)(w, r)
	case part == "tags":
		return named(s.listTags)(w, r)
	case part == "builds":
		return named(s.listBuilds)(w, r)
	}
	return protocol.Unsupported(fmt.Sprintf("GET %.200s", r.URL.Path), "docs/reference/e2b-api.md lists what is")
}

// Resolve returns the caller's template of that name, or nil.
func Resolve(ctx context.Context, api *client.Client, text string) (*protocol.Template, error) {
	n, tag, invalid := parseName("", text)
	if invalid != nil {
		return nil, nil //nolint:nilnil,nilerr // it may be an image
	}
	image, err := store{api}.find(ctx, n.image(tag), isBuildID(tag))
	if image == nil && err == nil && isBuildID(tag) {
		return nil, noTag(n, tag)
	}
	if image == nil {
		return nil, err
	}
	own := storedOf(image)
	t := &protocol.Template{ID: string(n), Build: own.Build, Image: image.Id, Environment: own.Environment, CPUs: own.CPUs,
		User: image.Config.GetUser(), Workdir: image.Config.GetWorkdir(), Start: own.Start, Ready: own.Ready, StartUser: own.StartUser, StartDir: own.StartDir}
	if image.HostSystem {
		t.Env = map[string]string{}
		for _, pair := range image.Config.GetEnv() {
			key, value, _ := strings.Cut(pair, "=")
			t.Env[key] = value
		}
	}
	if own.MemoryMB > 0 {
		t.Memory = fmt.Sprint(own.MemoryMB, "M")
	}
	return t, nil
}

// configured returns a template of the operator's, or nil.
func (s *server) configured(text string) *protocol.Template {
	if t, ok := s.cfg.Templates[text]; ok || text == baseTemplate {
		return &t
	}
	return nil
}

// parent returns the template that a build starts from. The agent's own comes first, as for a sandbox.
func (s *server) parent(ctx context.Context, c recipe) (*protocol.Template, error) {
	switch {
	case c.FromImage == sdkBaseImage:
		return s.configured(baseTemplate), nil
	case c.FromImage != "":
		return &protocol.Template{Image: c.FromImage}, nil
	}
	t, err := Resolve(ctx, s.api, c.FromTemplate)
	if t = cmp.Or(t, s.configured(c.FromTemplate)); t == nil || err != nil {
		return nil, cmp.Or(err, notFound(name(c.FromTemplate)))
	}
	return t, nil
}

func (s *server) builder(output *imagebuild.Log) *imagebuild.Builder {
	return &imagebuild.Builder{API: s.api, Output: output, Report: output.Info, Network: s.cfg.Network, Runner: s.cfg.Runner, Lease: buildrecord.Lease,
		Labels: instanceio.RunLabels(s.cfg.Run), Patient: true}
}

func (s *server) stepsOf(agent string) *imagebuild.Steps {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.steps[agent] == nil {
		s.steps[agent] = &imagebuild.Steps{}
	}
	return s.steps[agent]
}
