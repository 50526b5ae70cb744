package containers

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"

	"skerry.internal/internal/adapter/docker/internal/protocol"
)

func (t *Table) list(w http.ResponseWriter, r *http.Request) error {
	f, err := protocol.ParseFilters(r, "id", "name", "label", "status", "exited", "health", "ancestor", "network", "volume", "before", "since")
	if err != nil {
		return err
	}
	created, err := t.resolveFilters(r.Context(), f)
	if err != nil {
		return err
	}
	limit, _ := strconv.Atoi(r.URL.Query().Get("limit")) // none without a number
	all := protocol.Bool(r, "all") || limit > 0 || len(f["status"]) > 0
	withHealth := !protocol.Before(r, 52)
	list := []container.Summary{}
	for _, b := range t.where(func(r *record) bool { return f.Labels(r.Config.Labels) }) {
		r := b.get()
		s := summary(r)
		if (all || r.live() || r.Status == container.StateRestarting) && (limit <= 0 || len(list) < limit) &&
			f.Any("id", func(id string) bool { return strings.HasPrefix(r.ID, id) }) && f.Matches("name", r.Name, s.Names[0]) &&
			f.Is("status", string(r.Status)) && f.Is("health", string(s.Health.Status)) && f.Is("ancestor", r.ImageID) &&
			f.Any("exited", func(code string) bool { return r.Status == container.StateExited && code == strconv.Itoa(r.ExitCode) }) &&
			f.Any("network", r.onNetwork) && f.Any("volume", r.mounts) &&
			f.Any("before", func(other string) bool { return r.Created.Before(created[other]) }) &&
			f.Any("since", func(other string) bool { return r.Created.After(created[other]) }) {
			if !withHealth {
				s.Health = nil
			}
			list = append(list, s)
		}
	}
	return protocol.JSON(w, http.StatusOK, list)
}

// resolveFilters replaces images' names with their ids, and returns when the containers in before and since were created.
func (t *Table) resolveFilters(ctx context.Context, f protocol.Filters) (map[string]time.Time, error) {
	for _, status := range f["status"] {
		if err := container.ValidateContainerState(container.ContainerState(status)); err != nil {
			return nil, invalid("invalid filter 'status': %v", err)
		}
	}
	for i, name := range f["ancestor"] {
		image, err := t.cfg.Images.Find(ctx, name)
		if err == nil {
			f["ancestor"][i] = image.Id
		} else if status, _ := protocol.Describe(err); status != http.StatusNotFound {
			return nil, err
		}
	}
	created := map[string]time.Time{}
	for _, name := range slices.Concat(f["before"], f["since"]) {
		b, err := t.find(name)
		if err != nil {
			return nil, err
		}
		created[name] = b.get().Created
	}
	return created, nil
}

func (t *Table) prune(w http.ResponseWriter, r *http.Request) error {
	f, err := protocol.ParseFilters(r, "label", "label!", "until")
	if err != nil {
		return err
	}
	var report container.PruneReport
	for _, b := range t.where(func(r *record) bool { return !r.live() && f.Labels(r.Config.Labels) && f.Until(r.Created) }) {
		size := layerSize(r.Context(), b)
		if (lifecycle{b}).remove(r.Context(), false) == nil {
			report.SpaceReclaimed += size
			report.ContainersDeleted = append(report.ContainersDeleted, b.id)
		}
	}
	return protocol.JSON(w, http.StatusOK, report)
}
