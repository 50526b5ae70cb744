package images

import (
	"cmp"
	"context"
	"net/http"
	"path"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"skerry.internal/internal/adapter/docker/internal/networks"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/adapter/imagebuild/dockerfile"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Images are the images of one listener.
type Images struct {
	// Networks are those that builds can use. Set it before Routes.
	Networks *networks.Networks

	catalog *catalog
}

// New takes a function that returns the containers of an image.
func New(c *protocol.Cluster, users func(imageID string) (containerIDs []string)) *Images {
	return &Images{catalog: &catalog{cluster: c, users: users}}
}

// Routes returns all routes but POST /commit.
func (s *Images) Routes() protocol.Routes {
	read, fetch, change := reader{s.catalog}, fetcher{s.catalog}, editor{s.catalog}
	build := builds{s.catalog, &imagebuild.Steps{}, s.Networks}
	return s.catalog.cluster.ReportOutages(protocol.Routes{
		"GET /images/json":            read.list,
		"GET /images/get":             read.save,
		"GET /images/search":          refuse("docker search", "use the registry's own search"),
		"GET /images/{name...}":       byAction(protocol.Routes{"json": read.inspect, "history": read.history, "get": read.save}),
		"GET /distribution/{name...}": byAction(protocol.Routes{"json": fetch.distribution}),
		"POST /images/create":         fetch.create,
		"POST /images/load":           fetch.load,
		"POST /images/prune":          change.prune,
		"POST /images/{name...}":      byAction(protocol.Routes{"tag": change.tag, "push": refuse("docker push", "use the image by its name, which works on every runner")}),
		"DELETE /images/{name...}":    change.remove,
		"POST /build":                 build.classic,
		"POST " + LocalBuildPath:      build.local,
		"POST /build/prune":           change.pruneSteps,
	})
}

// byAction serves NAME/ACTION, in which the name can have slashes.
func byAction(actions protocol.Routes) protocol.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		name, action := path.Split(r.PathValue("name"))
		if actions[action] == nil {
			return protocol.Errorf(http.StatusNotFound, "page not found")
		}
		r.SetPathValue("name", strings.TrimSuffix(name, "/"))
		return actions[action](w, r)
	}
}

func refuse(what, remedy string) protocol.Handler {
	return func(http.ResponseWriter, *http.Request) error { return protocol.Unsupported(what, remedy) }
}

// Find returns the image with a name, a reference, an ID or the start of an ID. It does not call users.
func (s *Images) Find(ctx context.Context, name string) (*skerryv1.Image, error) {
	return s.catalog.find(ctx, name)
}

// Source returns the reference with which exactly this image can be pulled again, or "".
func Source(m *skerryv1.Image) string {
	if m.Agent != "" || len(m.Names) == 0 {
		return ""
	}
	return repository(m.Names[0]) + "@" + m.Id
}

// Pull fetches an image for the listener's runner or pool.
func (s *Images) Pull(ctx context.Context, name string) error {
	_, runner, err := target(ctx, s.catalog.cluster)
	if err == nil {
		_, err = pullTo(ctx, s.catalog.cluster, runner, name, "")
	}
	return err
}

// Count returns the number of images.
func (s *Images) Count(ctx context.Context) (int, error) {
	found, err := s.catalog.all(ctx)
	return len(found), err
}

// Commit stores an instance's files as a request to POST /commit asks. config is the container's.
func (s *Images) Commit(r *http.Request, instance string, config *container.Config) (imageID string, err error) {
	query, cluster := r.URL.Query(), s.catalog.cluster
	req := &skerryv1.SnapshotInstanceRequest{InstanceId: instance}
	if query.Get("repo") != "" {
		if req.Name, err = newName(query.Get("repo"), query.Get("tag")); err != nil {
			return "", err
		}
	}
	var body container.Config
	if err := protocol.Decode(r, &body); err != nil {
		return "", err
	}
	req.Config = merged(config, &body)
	if err := dockerfile.Change(r.Context(), req.Config, query["changes"]); err != nil {
		return "", protocol.Errorf(http.StatusBadRequest, "%v", err)
	}
	if cmp.Or(query.Get("author"), query.Get("comment")) != "" {
		cluster.Warn("the author and the message of a commit are not stored; use --change with LABEL")
	}
	if query.Has("pause") && !protocol.Bool(r, "pause") {
		cluster.Warn("a container is always paused during a commit")
	}
	res, err := protocol.Call(r.Context(), cluster.API.Instances.SnapshotInstance, req)
	if problem.Of(err).GetReason() == problem.InstanceNotRunning { // its main process has just ended
		wait := &skerryv1.GetInstanceRequest{InstanceId: instance, WaitStopped: true, WaitMs: new(uint32(30_000))}
		if _, err = protocol.Call(r.Context(), cluster.API.Instances.GetInstance, wait); err == nil {
			res, err = protocol.Call(r.Context(), cluster.API.Instances.SnapshotInstance, req)
		}
	}
	if err != nil {
		return "", err
	}
	id := res.Image.GetId()
	s.catalog.event(events.ActionCreate, id, cmp.Or(req.Name, id))
	return id, nil
}
