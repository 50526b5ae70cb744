package images

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/build"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/image"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// editor adds and removes names.
type editor struct{ catalog *catalog }

func (s editor) tag(w http.ResponseWriter, r *http.Request) error {
	name, err := newName(r.URL.Query().Get("repo"), r.URL.Query().Get("tag"))
	if err != nil {
		return err
	}
	m, err := s.catalog.find(r.Context(), r.PathValue("name"))
	if err != nil {
		return err
	}
	if err := s.addName(r.Context(), m.Id, name); err != nil {
		return err
	}
	s.catalog.event(events.ActionTag, m.Id, name)
	return protocol.Done(w, http.StatusCreated, nil)
}

func (s editor) addName(ctx context.Context, id, name string) error {
	_, err := protocol.Call(ctx, s.catalog.cluster.API.Images.TagImage, &skerryv1.TagImageRequest{Image: id, Name: name, Cache: isStep(name)})
	return err
}

func (s editor) remove(w http.ResponseWriter, r *http.Request) error {
	ctx, text, force := r.Context(), r.PathValue("name"), protocol.Bool(r, "force")
	m, err := s.catalog.whole(ctx, text)
	if err != nil {
		return err
	}
	if err := checkPlatform(r, m.Architecture); err != nil {
		return err
	}
	names := ownNames(m)
	name, _ := familiar(text) // an ID need not be a name
	byName := slices.Contains(names, name)
	if byName {
		names = []string{name}
	}
	user := s.catalog.inUse(m.Id)
	const conflict = "conflict: unable to delete %s (must be forced) - image is %s"
	switch {
	case !force && slices.ContainsFunc(names, func(name string) bool { return repository(name) != repository(names[0]) }):
		return protocol.Errorf(http.StatusConflict, conflict, text, "referenced in multiple repositories")
	case user == "" && !byName:
		names = append(names, m.Id)
	case user == "" || len(names) < len(ownNames(m)):
	case !force:
		return protocol.Errorf(http.StatusConflict, conflict, text, "being used by container "+shortID(user))
	default: // the container may not have its instance yet
		if err := s.addName(ctx, m.Id, instanceio.CachePrefix+shortID(m.Id)); err != nil {
			return err
		}
	}
	out, err := s.drop(ctx, m, names)
	if err != nil {
		return err
	}
	return protocol.JSON(w, http.StatusOK, out)
}

// drop removes names of an image, among which its ID stands for all.
func (s editor) drop(ctx context.Context, m *skerryv1.Image, names []string) ([]image.DeleteResponse, error) {
	out := []image.DeleteResponse{}
	for _, name := range names {
		_, err := protocol.Call(ctx, s.catalog.cluster.API.Images.DeleteImage, &skerryv1.DeleteImageRequest{Image: name})
		shared := connect.CodeOf(err) == connect.CodePermissionDenied && problem.Of(err).GetField() == "image"
		if shared {
			s.catalog.cluster.Warn("all agents share an image from a registry, so removing it only hides it; runners evict unused images")
		} else if err != nil && connect.CodeOf(err) != connect.CodeNotFound {
			return nil, err
		}
		if shared || name != m.Id && !isStep(name) { // the agent's name can cover a registry's
			s.catalog.hidden.Store(name, true)
		}
		if name != m.Id {
			s.catalog.event(events.ActionUnTag, m.Id, name)
			out = append(out, image.DeleteResponse{Untagged: name})
		}
	}
	left, err := s.catalog.withID(ctx, strings.TrimPrefix(m.Id, idPrefix))
	if left == nil && err == nil {
		s.catalog.event(events.ActionDelete, m.Id, m.Id)
		out = append(out, image.DeleteResponse{Deleted: m.Id})
	}
	return out, err
}

func (s editor) prune(w http.ResponseWriter, r *http.Request) error {
	filters, err := protocol.ParseFilters(r, "dangling", "label", "label!", "until")
	if err != nil {
		return err
	}
	switch value := strings.ToLower(strings.Join(filters["dangling"], ",")); value {
	case "false", "0":
		delete(filters, "dangling")
	case "true", "1", "":
		filters["dangling"] = []string{"true"}
	default:
		return protocol.Errorf(http.StatusBadRequest, "invalid filter 'dangling=%.64s'; use true or false", value)
	}
	found, err := reader(s).matching(r.Context(), filters)
	if err != nil {
		return err
	}
	var report image.PruneReport
	for _, m := range instanceio.WithoutCache(found) {
		if s.catalog.inUse(m.Id) != "" {
			continue
		}
		dropped, err := s.drop(r.Context(), m, append(m.Names, m.Id))
		if err != nil {
			return err
		}
		report.ImagesDeleted = append(report.ImagesDeleted, dropped...)
		if m.Agent != "" {
			report.SpaceReclaimed += m.OwnBytes
		}
	}
	return protocol.JSON(w, http.StatusOK, report)
}

// pruneSteps removes the cached steps of builds, and without filters their cache mounts.
func (s editor) pruneSteps(w http.ResponseWriter, r *http.Request) error {
	filters, err := protocol.ParseFilters(r, "until", "label", "label!")
	if err != nil {
		return err
	}
	if name := firstSet(r, "keep-storage", "reserved-space", "max-used-space", "min-free-space"); name != "" {
		return protocol.Unsupported("--"+name, "omit it; runners evict cached steps when space is low")
	}
	found, err := s.catalog.all(r.Context())
	if err != nil {
		return err
	}
	var report build.CachePruneReport
	for _, m := range found {
		if len(m.Names) == 0 || len(ownNames(m)) > 0 || s.catalog.inUse(m.Id) != "" || !filters.Until(m.LastUsed.AsTime()) || !filters.Labels(m.Config.GetLabels()) {
			continue
		}
		if _, err := s.drop(r.Context(), m, m.Names); err != nil {
			return err
		}
		report.CachesDeleted = append(report.CachesDeleted, m.Id)
		report.SpaceReclaimed += m.OwnBytes
	}
	if len(filters) == 0 {
		if err := s.pruneMounts(r.Context(), &report); err != nil {
			return err
		}
	}
	return protocol.JSON(w, http.StatusOK, report)
}

func (s editor) pruneMounts(ctx context.Context, report *build.CachePruneReport) error {
	api := skerryv1connect.NewNamedVolumeServiceClient(s.catalog.cluster.API.Connection())
	res, err := protocol.Call(ctx, api.ListNamedVolumes, &skerryv1.ListNamedVolumesRequest{})
	for _, v := range res.GetVolumes() {
		if !instancerecord.IsCacheVolume(v.Name) || len(v.Instances) > 0 {
			continue
		}
		if _, err := protocol.Call(ctx, api.DeleteNamedVolume, &skerryv1.DeleteNamedVolumeRequest{Name: v.Name}); err != nil {
			return err
		}
		report.CachesDeleted = append(report.CachesDeleted, v.Name)
		report.SpaceReclaimed += v.SizeBytes
	}
	return err
}
