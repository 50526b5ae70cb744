package containers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"skerry.internal/internal/adapter/docker/internal/images"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/linux/linuxsignal"
)

func (t *Table) create(w http.ResponseWriter, r *http.Request) error {
	var q struct {
		container.CreateRequest
		MacAddress string // of API versions before 1.52
	}
	if err := protocol.Decode(r, &q); err != nil {
		return err
	}
	if q.Config == nil || q.Image == "" {
		return invalid("Image: is empty; name an image")
	}
	draft := &draft{t: t, record: record{ID: protocol.NewID(), Created: time.Now(), Status: container.StateCreated, Config: *q.Config,
		HostConfig: *cmp.Or(q.HostConfig, &container.HostConfig{})}, warnings: []string{}}
	if q.MacAddress != "" {
		draft.warn("Skerry does not apply the option MacAddress")
	}
	if err := draft.complete(r, cmp.Or(q.NetworkingConfig, &network.NetworkingConfig{}).EndpointsConfig); err != nil {
		if instanceio.IsOutage(err) && !errors.Is(err, context.Canceled) {
			draft.Name = r.URL.Query().Get("name")
			t.cfg.Faults.ReportStart(r.Context(), "docker:"+draft.ID, t.labels(&draft.record), instanceio.FaultOfStart(err))
		}
		draft.discard(r.Context())
		return err
	}
	b, err := newBox(t, draft.record)
	if err != nil {
		return err
	}
	if err := t.claim(b, cmp.Or(r.URL.Query().Get("name"), "skerry_"+b.id[:shortID])); err != nil {
		draft.discard(r.Context())
		return err
	}
	if err := b.save(); err != nil {
		return errors.Join(err, lifecycle{b}.remove(r.Context(), true))
	}
	t.cfg.Warn(draft.warnings...)
	b.event(events.ActionCreate)
	return protocol.JSON(w, http.StatusCreated, container.CreateResponse{ID: b.id, Warnings: draft.warnings})
}

const shortID = 12

func invalid(format string, args ...any) error {
	return protocol.Errorf(http.StatusBadRequest, format, args...)
}

// draft is a container that is being created.
type draft struct {
	record
	t        *Table
	warnings []string
}

// discard removes the anonymous volumes of a container that was refused.
func (d *draft) discard(ctx context.Context) {
	removeAnonymous(ctx, &box{t: d.t, id: d.ID, record: d.record})
}

// logOnly reports what cannot change a container's result.
func (d *draft) logOnly(format string, args ...any) { d.t.cfg.Warn(fmt.Sprintf(format, args...)) }

// warn also reaches the standard error of docker run, which workflow engines keep as a result.
func (d *draft) warn(format string, args ...any) {
	d.warnings = append(d.warnings, fmt.Sprintf(format, args...))
}

func (d *draft) complete(r *http.Request, endpoints map[string]*network.EndpointSettings) error {
	if err := d.checkOptions(); err != nil {
		return err
	}
	architecture, err := images.Requested(r)
	if err != nil {
		return err
	}
	image, err := d.t.cfg.Images.FindVariant(r.Context(), d.Config.Image, architecture)
	if err != nil {
		return err
	}
	if architecture != "" && architecture != image.Architecture { // the SDK pulls after these words
		return protocol.Errorf(http.StatusNotFound, "image with reference %s was found but does not match the specified platform: wanted linux/%s, actual: linux/%s",
			d.Config.Image, architecture, image.Architecture)
	}
	d.Architecture = image.Architecture
	d.ImageID, d.ImageSource = image.Id, images.Source(image)
	if err := d.mergeImage(images.Config(image.Config)); err != nil {
		return err
	}
	if err := d.addNetworks(endpoints); err != nil {
		return notAboutImage(err)
	}
	if err := d.addChips(image.Config.GetEnv()); err != nil {
		return err
	}
	return notAboutImage(d.addMounts(r.Context()))
}

// notAboutImage replaces the status 404, at which clients would pull the image.
func notAboutImage(err error) error {
	if e, ok := errors.AsType[*protocol.Error](err); ok && e.Status == http.StatusNotFound {
		return invalid("%v", err)
	}
	return err
}

// mergeImage completes the configuration by Docker's rules.
func (d *draft) mergeImage(image *container.Config) error {
	c := &d.Config
	if len(c.Entrypoint) == 0 && len(c.Cmd) == 0 {
		c.Cmd = image.Cmd
	}
	if c.Entrypoint == nil {
		c.Entrypoint = image.Entrypoint
	}
	if slices.Equal(c.Entrypoint, []string{""}) {
		c.Entrypoint = nil
	}
	switch {
	case len(d.argv()) == 0:
		return invalid("no command specified")
	case c.WorkingDir != "" && !path.IsAbs(c.WorkingDir):
		return invalid("WorkingDir: %.200q is invalid, it needs to be an absolute path", c.WorkingDir)
	case c.StopSignal != "" && linuxsignal.Number(c.StopSignal) == 0:
		return invalid("invalid signal: %.64s", c.StopSignal)
	}
	d.Env = variables(c.Env)
	for _, pair := range image.Env {
		name, _, _ := strings.Cut(pair, "=")
		if slices.Contains(c.Env, name) {
			d.warn("Skerry cannot unset the image's variable %s; give it an empty value instead", name)
		}
		if _, given := d.Env[name]; !given {
			c.Env = append(c.Env, pair)
		}
	}
	c.Labels, c.ExposedPorts, c.Volumes = merged(image.Labels, c.Labels), merged(image.ExposedPorts, c.ExposedPorts), merged(image.Volumes, c.Volumes)
	c.User, c.WorkingDir, c.StopSignal = cmp.Or(c.User, image.User), cmp.Or(c.WorkingDir, image.WorkingDir), cmp.Or(c.StopSignal, image.StopSignal)
	c.Hostname, c.Healthcheck, c.Shell = cmp.Or(c.Hostname, d.ID[:shortID]), cmp.Or(c.Healthcheck, image.Healthcheck), image.Shell
	return nil
}

func merged[K comparable, V any](base, own map[K]V) map[K]V {
	all := map[K]V{}
	maps.Copy(all, base)
	maps.Copy(all, own)
	return all
}

// variables leaves out a name without a value, which a client sends for a variable that it lacks.
func variables(pairs []string) map[string]string {
	env := map[string]string{}
	for _, pair := range pairs {
		if name, value, ok := strings.Cut(pair, "="); ok {
			env[name] = value
		}
	}
	return env
}
