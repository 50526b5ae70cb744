package runnerd

import (
	"context"
	"crypto/tls"
	"fmt"

	"skerry.internal/config"
	"skerry.internal/runnerd/internal/exec/launch"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/rpc"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
)

// reloadable are the keys that Reload applies; docs/operate/reload.md lists them. Code must
// read them from Daemon.settings. The daemon's main applies log.level.
var reloadable = []string{
	"log.level", "tls.ca_file", "network.default", "network.policies", "volumes", "binds.trees", "binds.hide", "default_timeout", "max_timeout", "grace", "max_grace", "forward_idle",
	"limits.memory", "limits.processes", "limits.cpus", "limits.threads_hint", "limits.open_files", "limits.file_bytes", "limits.tmp_bytes",
	"limits.shm_bytes", "limits.log_head", "limits.log_tail", "limits.upload_bytes", "limits.workspace_bytes", "limits.workspace_entries",
	"resources.max_cpus", "resources.max_memory", "resources.max_shm", "instances.max", "instances.reserve_percent", "instances.memory_percent", "instances.disk", "instances.keep_stopped",
	"images.allow", "images.credentials_file", "images.registries", "images.max_bytes", "images.max_entries", "images.cache_bytes", "images.evict_after", "images.retry_for",
	"images.on_demand", "images.on_demand_min_bytes", "images.background_copy",
}

// settings are the configuration in effect. A reload replaces them as a whole.
type settings struct {
	Config
	// loaded is Config as the operator wrote it, without derived values.
	loaded Config
	launch launch.Settings
	images imagestore.Settings
}

func newSettings(loaded Config) (s *settings, err error) {
	s = &settings{Config: loaded, loaded: loaded}
	s.Sandbox.ReadOnly = loaded.Sandbox.readOnly()
	if s.images, err = loaded.imageSettings(); err != nil {
		return nil, err
	}
	s.launch, err = s.launchSettings()
	return s, err
}

// Reload applies the reloadable keys of next and reads the certificate files again.
// After an error nothing has changed. Running executions keep their sandboxes and
// network policies. A prepared sandbox is used only if it equals the one that the new
// settings would build.
func (d *Daemon) Reload(ctx context.Context, next Config) (config.Changes, error) {
	d.reloading.Lock()
	defer d.reloading.Unlock()
	old := d.settings.Load()
	merged, changes := config.Merge(old.loaded, next, reloadable)
	if err := merged.Validate(); err != nil {
		return config.Changes{}, err
	}
	s, err := newSettings(merged)
	if err != nil {
		return config.Changes{}, err
	}
	s.Sandbox = old.Sandbox
	if err := d.tryLimits(ctx, old, s); err != nil {
		return config.Changes{}, err
	}
	if len(s.Volumes) > 0 { // a runner that started without volumes has no mount point for them
		if err := d.host.Sandboxes.MakePlaces([]sandbox.Bind{{Source: s.DataDir, Target: sandbox.DataDir}}); err != nil {
			return config.Changes{}, fmt.Errorf("volumes: %w", err)
		}
	}
	if err := d.reloadCertificates(s.TLS); err != nil {
		return config.Changes{}, err
	}
	d.settings.Store(s)
	for _, warning := range s.bindWarnings() {
		d.deps.Logger.WarnContext(ctx, "doubtful configuration", "detail", warning)
	}
	d.services.Reconfigure(d.applySettings)
	d.exec.Engine.Gangs.Announce() // the coordinator refuses gangs by the volumes and policies that it knows
	if err := d.files.Workspaces.SetLimits(d.workspaceLimits(s.Limits)); err != nil {
		d.deps.Logger.WarnContext(ctx, "some workspaces keep their old file system quota", "err", err)
	}
	for _, warning := range s.warnings() {
		d.deps.Logger.WarnContext(ctx, "doubtful configuration", "detail", warning)
	}
	return changes, nil
}

// tryLimits rejects new limits under which an empty command fails, unless it also fails
// under the old ones.
func (d *Daemon) tryLimits(ctx context.Context, old, next *settings) error {
	try := func(s *settings) error {
		code, err := s.trial(ctx, d.host.Sandboxes)
		if err == nil && code != 0 {
			return fmt.Errorf("an empty command exits with status %d", code)
		}
		return err
	}
	if next.Limits == old.Limits {
		return nil
	}
	if err := try(next); err != nil && try(old) == nil {
		return &config.FieldError{Field: "limits", Problem: "a sandbox does not start with them: " + err.Error(), Remedy: "raise the changed limit, or see runnerd doctor"}
	}
	return nil
}

// reloadCertificates changes nothing if it fails.
func (d *Daemon) reloadCertificates(t TLS) (err error) {
	var trust *tls.Config
	if d.cluster.UsesCAFile() {
		if trust, err = t.config(); err != nil {
			return err
		}
	}
	if err := d.disk.ReloadCertificate(); err != nil {
		return err
	}
	if trust != nil {
		d.cluster.SetTrust(trust)
	}
	return nil
}

// applySettings sets the fields of c that a reload can change.
func (d *Daemon) applySettings(c *rpc.Config) {
	s := d.settings.Load()
	c.DefaultTimeout, c.MaxTimeout, c.ForwardIdle = s.DefaultTimeout.D(), s.MaxTimeout.D(), s.ForwardIdle.D()
	c.MaxGrace = s.MaxGrace.D()
	c.MaxResources, c.Volumes = d.maxResources(), s.volumeList()
	c.Networks = s.Network.names()
	c.Networks.Missing = d.host.Sandboxes.Report().Require(sandbox.NetworkAllowed)
	c.Networks = withFallback(c.Networks, d.host.NetworkFallback())
	if d.host.Sandboxes.Report().Has(sandbox.NetworkDirect) {
		c.Networks.Direct = s.Network.direct()
	}
}

func (d *Daemon) workspaceLimits(l Limits) (maxFileBytes int64, quota workspace.Quota) {
	return int64(l.UploadBytes), workspace.Quota{Bytes: int64(l.WorkspaceBytes), Entries: int64(l.WorkspaceEntries), Project: d.host.Sandboxes.Report().Has(sandbox.ProjectQuota)}
}
