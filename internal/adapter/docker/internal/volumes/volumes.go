// Package volumes serves Docker's volumes, which are the agent's named volumes. The cluster has one
// only after its first mount, and has no labels, so all of a user's listeners share a record of each.
package volumes

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"time"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/volume"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/docker/internal/records"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/base/lazyre"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const anonymousLabel = "com.docker.volume.anonymous"

var namePattern = lazyre.New(`^[a-zA-Z0-9][a-zA-Z0-9_.-]{1,239}$`)

// Volumes is safe for concurrent use.
type Volumes struct {
	cluster *protocol.Cluster
	api     skerryv1connect.NamedVolumeServiceClient
	dir     records.Dir[volume.Volume]
	// users returns the ids of the containers that mount a volume.
	users func(name string) []string
}

// New keeps its records in dir.
func New(c *protocol.Cluster, dir string, users func(name string) []string) *Volumes {
	return &Volumes{c, c.API.NamedVolumes, records.Dir[volume.Volume](dir), users}
}

// Routes returns those below /volumes.
func (v *Volumes) Routes() protocol.Routes {
	return protocol.Routes{"GET /volumes": v.list, "GET /volumes/{name}": v.inspect, "POST /volumes/create": v.create,
		"DELETE /volumes/{name}": v.delete, "POST /volumes/prune": v.prune}
}

func describe(name string) volume.Volume {
	return volume.Volume{Name: name, Driver: "local", Scope: "local"}
}

// Ensure creates a volume, unless it exists.
func (v *Volumes) Ensure(q volume.CreateRequest) (volume.Volume, error) {
	created := describe(q.Name)
	switch {
	case !namePattern.MatchString(q.Name):
		return created, protocol.Errorf(http.StatusBadRequest, "%.200q is not a volume's name; use 2 to 240 letters, digits, '_', '.' and '-', or an absolute path for a directory", q.Name)
	case q.Driver != "" && q.Driver != created.Driver || len(q.DriverOpts) > 0:
		return created, protocol.Unsupported("volume drivers or their options", "use a plain volume or a bind mount")
	}
	if known, err := v.dir.Get(q.Name); !errors.Is(err, os.ErrNotExist) {
		return known, err
	}
	created.Labels, created.CreatedAt = q.Labels, time.Now().UTC().Format(time.RFC3339)
	if err := v.dir.Put(q.Name, created); err != nil {
		return created, err
	}
	v.cluster.Events.Add(events.VolumeEventType, events.ActionCreate, q.Name, nil)
	return created, nil
}

func (v *Volumes) create(w http.ResponseWriter, r *http.Request) error {
	var q volume.CreateRequest
	if err := protocol.Decode(r, &q); err != nil {
		return err
	}
	if q.Name == "" {
		q = withRandomName(q)
	}
	created, err := v.Ensure(q)
	if err != nil {
		return err
	}
	return protocol.JSON(w, http.StatusCreated, created)
}

func (v *Volumes) matching(r *http.Request, filters ...string) (list volume.ListResponse, f protocol.Filters, err error) {
	if f, err = protocol.ParseFilters(r, filters...); err != nil {
		return list, f, err
	}
	all, err := v.dir.All()
	if err != nil {
		return list, f, err
	}
	if len(f["label"]) == 0 { // only a record has labels
		stored, err := protocol.Call(r.Context(), v.api.ListNamedVolumes, &skerryv1.ListNamedVolumesRequest{})
		if err != nil {
			return list, f, err
		}
		for _, s := range stored.Volumes {
			if !instancerecord.IsCacheVolume(s.Name) && !slices.ContainsFunc(all, func(one volume.Volume) bool { return one.Name == s.Name }) {
				all = append(all, describe(s.Name))
			}
		}
		for _, runner := range stored.UnreachableRunners {
			list.Warnings = append(list.Warnings, "runner "+runner+" is unreachable, and may have other volumes")
		}
	}
	list.Volumes = slices.DeleteFunc(append([]volume.Volume{}, all...), func(one volume.Volume) bool {
		return !f.Matches("name", one.Name) || !f.Labels(one.Labels) || !f.Is("driver", one.Driver) || !f.IsBool("dangling", len(v.users(one.Name)) == 0)
	})
	return list, f, nil
}

func (v *Volumes) list(w http.ResponseWriter, r *http.Request) error {
	list, _, err := v.matching(r, "name", "label", "driver", "dangling")
	if err != nil {
		return err
	}
	return protocol.JSON(w, http.StatusOK, list)
}

var errMissing = protocol.Errorf(http.StatusNotFound, "no such volume")

func (v *Volumes) find(ctx context.Context, name string) (volume.Volume, error) {
	if namePattern.MatchString(name) {
		if known, err := v.dir.Get(name); !errors.Is(err, os.ErrNotExist) {
			return known, err
		}
		stored, err := protocol.Call(ctx, v.api.ListNamedVolumes, &skerryv1.ListNamedVolumesRequest{Name: name})
		if err != nil || len(stored.Volumes) > 0 {
			return describe(name), err
		}
	}
	return volume.Volume{}, fmt.Errorf("get %.200s: %w", name, errMissing)
}

func (v *Volumes) inspect(w http.ResponseWriter, r *http.Request) error {
	found, err := v.find(r.Context(), r.PathValue("name"))
	if err != nil {
		return err
	}
	return protocol.JSON(w, http.StatusOK, found)
}

func (v *Volumes) delete(w http.ResponseWriter, r *http.Request) error {
	found, err := v.find(r.Context(), r.PathValue("name"))
	switch {
	case err == nil:
		err = v.remove(r.Context(), found.Name)
	case errors.Is(err, errMissing) && protocol.Bool(r, "force"):
		err = nil
	}
	return protocol.Done(w, http.StatusNoContent, err)
}

func (v *Volumes) remove(ctx context.Context, name string) error {
	if users := v.users(name); len(users) > 0 {
		return protocol.Errorf(http.StatusConflict, "remove %s: volume is in use - %v", name, users)
	}
	return v.Discard(ctx, name)
}

// Discard deletes a volume that no instance mounts, even if a container names it.
func (v *Volumes) Discard(ctx context.Context, name string) error {
	_, err := protocol.Call(ctx, v.api.DeleteNamedVolume, &skerryv1.DeleteNamedVolumeRequest{Name: name})
	if err != nil && connect.CodeOf(err) != connect.CodeNotFound {
		return err
	}
	v.cluster.Events.Add(events.VolumeEventType, events.ActionDestroy, name, nil)
	return v.dir.Delete(name)
}

// prune leaves the volumes that were not made through Docker's API, and so have no time of creation.
func (v *Volumes) prune(w http.ResponseWriter, r *http.Request) error {
	list, f, err := v.matching(r, "label", "label!", "all")
	if err != nil {
		return err
	}
	var report volume.PruneReport
	for _, one := range list.Volumes {
		_, anonymous := one.Labels[anonymousLabel]
		if (anonymous || !f.IsBool("all", false)) && one.CreatedAt != "" && v.remove(r.Context(), one.Name) == nil {
			report.VolumesDeleted = append(report.VolumesDeleted, one.Name)
		}
	}
	return protocol.JSON(w, http.StatusOK, report)
}
