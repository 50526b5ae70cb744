package images

import (
	"context"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/storage"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// reader describes images.
type reader struct{ catalog *catalog }

func (s reader) list(w http.ResponseWriter, r *http.Request) error {
	filters, err := protocol.ParseFilters(r, "reference", "dangling", "label", "label!", "before", "since", "until")
	if err != nil {
		return err
	}
	found, err := s.matching(r.Context(), filters)
	if err != nil {
		return err
	}
	if !protocol.Bool(r, "all") {
		found = instanceio.WithoutCache(found)
	}
	out := []image.Summary{}
	for _, m := range found {
		summary := image.Summary{ID: m.Id, ParentID: m.Parent, RepoTags: repoTags(m), RepoDigests: repoDigests(m), Labels: m.Config.GetLabels(),
			Created: m.Created.GetSeconds(), Size: int64(m.SizeBytes), SharedSize: -1, Containers: -1}
		if !protocol.Before(r, 51) {
			summary.Containers = int64(len(s.catalog.users(m.Id)))
		}
		out = append(out, summary)
	}
	return protocol.JSON(w, http.StatusOK, out)
}

// matching also drops the names that do not match.
func (s reader) matching(ctx context.Context, filters protocol.Filters) ([]*skerryv1.Image, error) {
	for _, pattern := range filters["reference"] {
		if _, err := path.Match(pattern, ""); err != nil {
			return nil, protocol.Errorf(http.StatusBadRequest, "invalid filter 'reference=%.200s': %v", pattern, err)
		}
	}
	found, err := s.catalog.all(ctx)
	if err != nil {
		return nil, err
	}
	for key, order := range map[string]int{"before": -1, "since": 1} {
		for _, name := range filters[key] {
			other, err := s.catalog.find(ctx, name)
			if err != nil {
				return nil, err
			}
			found = slices.DeleteFunc(found, func(m *skerryv1.Image) bool { return m.Created.AsTime().Compare(other.Created.AsTime()) != order })
		}
	}
	return slices.DeleteFunc(found, func(m *skerryv1.Image) bool {
		m.Names = slices.DeleteFunc(m.Names, func(name string) bool {
			return !filters.Any("reference", func(pattern string) bool { return matchesName(pattern, name) })
		})
		return len(m.Names) == 0 && len(filters["reference"]) > 0 ||
			!filters.IsBool("dangling", len(ownNames(m)) == 0) || !filters.Labels(m.Config.GetLabels()) || !filters.Until(m.Created.AsTime())
	}), nil
}

func matchesName(pattern, name string) bool {
	withTag, _ := path.Match(pattern, name)
	without, _ := path.Match(pattern, repository(name))
	return withTag || without
}

func (s reader) inspect(w http.ResponseWriter, r *http.Request) error {
	m, err := s.catalog.forRequest(r, r.PathValue("name"))
	if err != nil {
		return s.catalog.failedPulls.explain(r.PathValue("name"), err)
	}
	if err := checkPlatform(r, m.Architecture); err != nil {
		return err
	}
	// Older versions of the API have these fields.
	response := struct {
		image.InspectResponse
		Config *container.Config
		Parent string
	}{image.InspectResponse{ID: m.Id, RepoTags: repoTags(m), RepoDigests: repoDigests(m), Created: m.Created.AsTime().Format(time.RFC3339Nano),
		Os: "linux", Architecture: m.Architecture, Size: int64(m.SizeBytes), RootFS: image.RootFS{Type: "layers"}}, Config(m.Config), m.Parent}
	return protocol.JSON(w, http.StatusOK, protocol.Extended{Object: response, Fields: olderFields(r)})
}

func olderFields(r *http.Request) protocol.Fields {
	if !protocol.Before(r, 52) {
		return nil
	}
	fields := protocol.Fields{"Author": "", "Comment": "", "DockerVersion": "", "Config": protocol.Fields{"OnBuild": nil}, "GraphDriver": storage.DriverData{Name: "skerry"}}
	if protocol.Before(r, 45) {
		fields["Container"], fields["ContainerConfig"] = "", container.Config{}
	}
	return fields
}

// history lists the image and its stored ancestors.
func (s reader) history(w http.ResponseWriter, r *http.Request) error {
	m, err := s.catalog.whole(r.Context(), r.PathValue("name"))
	var out []image.HistoryResponseItem
	for seen := map[string]bool{}; err == nil && m != nil && !seen[m.Id]; {
		seen[m.Id] = true
		out = append(out, image.HistoryResponseItem{ID: m.Id, Created: m.Created.GetSeconds(), Size: int64(m.OwnBytes), Tags: repoTags(m)})
		if m.Parent != "" {
			m, err = s.catalog.withID(r.Context(), strings.TrimPrefix(m.Parent, idPrefix))
		}
	}
	if err != nil {
		return err
	}
	return protocol.JSON(w, http.StatusOK, out)
}
