package images

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/build"
	"github.com/moby/moby/api/types/image"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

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
		dropped, err := s.drop(r.Context(), m, append(m.Names, m.Id), &report.SpaceReclaimed)
		if err != nil {
			return err
		}
		report.ImagesDeleted = append(report.ImagesDeleted, dropped...)
	}
	if err := s.delete(r.Context(), &skerryv1.DeleteImageRequest{Reclaim: true}, &report.SpaceReclaimed); err != nil {
		return err
	}
	return protocol.JSON(w, http.StatusOK, report)
}

// pruneSteps removes the cached steps of builds, and without filters their cache mounts.
func (s editor) pruneSteps(w http.ResponseWriter, r *http.Request) error {
	ctx := r.Context()
	filters, err := protocol.ParseFilters(r, "until", "label", "label!")
	if err != nil {
		return err
	}
	keep, err := bytesToKeep(r)
	if err != nil {
		return err
	}
	cache, err := s.buildCache(ctx)
	if err != nil {
		return err
	}
	var report build.CachePruneReport
	for _, m := range cache.steps {
		if s.catalog.inUse(m.Id) != "" || !filters.Until(m.LastUsed.AsTime()) || !filters.Labels(m.Config.GetLabels()) || !cache.take(m.OwnBytes, keep) {
			continue
		}
		if _, err := s.drop(ctx, m, m.Names, &report.SpaceReclaimed); err != nil {
			return err
		}
		report.CachesDeleted = append(report.CachesDeleted, m.Id)
	}
	if len(filters) == 0 {
		if err := s.pruneMounts(ctx, cache, keep, &report); err != nil {
			return err
		}
	}
	if err := s.delete(ctx, &skerryv1.DeleteImageRequest{Reclaim: true}, &report.SpaceReclaimed); err != nil {
		return err
	}
	return protocol.JSON(w, http.StatusOK, report)
}

// bytesToKeep combines the limits as BuildKit does. keep-storage is the former name of reserved-space.
func bytesToKeep(r *http.Request) (keep uint64, _ error) {
	if firstSet(r, "min-free-space") != "" {
		return 0, protocol.Unsupported("--min-free-space", "use --max-used-space; each runner evicts cached steps when its own space is low")
	}
	for _, name := range []string{cmp.Or(firstSet(r, "reserved-space"), "keep-storage"), "max-used-space"} {
		text := cmp.Or(r.URL.Query().Get(name), "0")
		bytes, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return 0, protocol.Errorf(http.StatusBadRequest, "%s: %.64q is not a size; give a number of bytes", name, text)
		}
		keep = max(keep, bytes)
	}
	return keep, nil
}

// buildCache has the agent's steps in the order of their removal, and its cache mounts.
type buildCache struct {
	steps  []*skerryv1.Image
	mounts []*skerryv1.NamedVolume
	bytes  uint64
}

// take subtracts an entry's size and returns true, unless the cache is small enough.
func (c *buildCache) take(size, keep uint64) bool {
	if keep > 0 && c.bytes <= keep {
		return false
	}
	c.bytes -= size
	return true
}

func (s editor) volumes() skerryv1connect.NamedVolumeServiceClient {
	return skerryv1connect.NewNamedVolumeServiceClient(s.catalog.cluster.API.Connection())
}

func (s editor) buildCache(ctx context.Context) (*buildCache, error) {
	found, err := s.catalog.all(ctx)
	if err != nil {
		return nil, err
	}
	c := &buildCache{steps: childrenFirst(slices.DeleteFunc(found, func(m *skerryv1.Image) bool { return len(m.Names) == 0 || len(ownNames(m)) > 0 }))}
	for _, m := range c.steps {
		c.bytes += m.OwnBytes
	}
	res, err := protocol.Call(ctx, s.volumes().ListNamedVolumes, &skerryv1.ListNamedVolumesRequest{})
	for _, v := range res.GetVolumes() {
		if instancerecord.IsCacheVolume(v.Name) {
			c.mounts = append(c.mounts, v)
			c.bytes += v.SizeBytes
		}
	}
	return c, err
}

// childrenFirst orders steps by their last use, but each after those that contain its layer.
func childrenFirst(steps []*skerryv1.Image) (ordered []*skerryv1.Image) {
	left := map[string]*skerryv1.Image{}
	for _, m := range steps {
		left[m.Id] = m
	}
	var add func(id string)
	add = func(id string) {
		if m := left[id]; m != nil {
			delete(left, id)
			add(m.Parent)
			ordered = append(ordered, m)
		}
	}
	slices.SortStableFunc(steps, func(a, b *skerryv1.Image) int { return b.LastUsed.AsTime().Compare(a.LastUsed.AsTime()) })
	for _, m := range steps {
		add(m.Id)
	}
	slices.Reverse(ordered)
	return ordered
}

func (s editor) pruneMounts(ctx context.Context, cache *buildCache, keep uint64, report *build.CachePruneReport) error {
	for _, v := range cache.mounts {
		if len(v.Instances) > 0 || !cache.take(v.SizeBytes, keep) {
			continue
		}
		if _, err := protocol.Call(ctx, s.volumes().DeleteNamedVolume, &skerryv1.DeleteNamedVolumeRequest{Name: v.Name}); err != nil {
			return err
		}
		report.CachesDeleted = append(report.CachesDeleted, v.Name)
		report.SpaceReclaimed += v.SizeBytes
	}
	return nil
}
