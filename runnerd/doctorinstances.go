package runnerd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"skerry.internal/internal/linux/hostprobe"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/runnerd/internal/host/hostlimits"
	"skerry.internal/runnerd/internal/image/emulation"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/sandbox"
)

// InstanceDiagnosis says what instances with an image get on this host.
type InstanceDiagnosis struct {
	// RootMode and Layer are as in an instance's record. They are empty if there is a Problem.
	RootMode string `json:"rootMode,omitempty"`
	Layer    string `json:"layer,omitempty"`
	Problem  string `json:"problem,omitempty"`
	// Remedy says how to get the best mode and layer, unless the host has them.
	Remedy string `json:"remedy,omitempty"`
	// Sharing is the value of images.sharing that applies.
	Sharing string `json:"sharing,omitempty"`
	// Fit is how many instances the runner takes if memory suffices. LimitedBy names the setting that decides.
	Fit       int    `json:"fit,omitempty"`
	LimitedBy string `json:"limitedBy,omitempty"`
	// OnDemand says that large images start before they are copied. Otherwise WhyNotOnDemand has the reason.
	OnDemand       bool   `json:"onDemand,omitempty"`
	WhyNotOnDemand string `json:"whyNotOnDemand,omitempty"`
	// Emulation is nil unless images.emulate names another architecture.
	Emulation *emulation.Set `json:"emulation,omitempty"`
}

// diagnoseInstances probes the file system of data_dir, where writable layers will be.
func diagnoseInstances(ctx context.Context, cfg Config, shim, backend string) *InstanceDiagnosis {
	if backend == "" && cfg.Sandbox.uses(sandbox.Bubblewrap) {
		return &InstanceDiagnosis{Problem: "they need a sandbox", Remedy: "fix the MISSING checks first"}
	}
	if backend != sandbox.Bubblewrap {
		return &InstanceDiagnosis{Problem: "they need the bubblewrap backend", Remedy: "install bubblewrap, and put it first in sandbox.backends"}
	}
	dir, err := os.MkdirTemp(nearest(cfg.DataDir), ".doctor-")
	if errors.Is(err, os.ErrPermission) { // the daemon may run as another user
		dir, err = os.MkdirTemp("", "skerry-doctor-")
	}
	var host layer.Host
	if err == nil {
		defer func() { _ = os.RemoveAll(dir) }()
		host, err = layer.Probe(ctx, cfg.layerOptions(shim, dir))
	}
	if hostprobe.Inconclusive(err) {
		return &InstanceDiagnosis{Problem: err.Error(), Remedy: "check the host's load, free space and limits, then try again"}
	}
	if err != nil {
		return &InstanceDiagnosis{Problem: err.Error(), Remedy: "set images.layer and images.sharing to auto, and let runnerd create user namespaces; on Ubuntu, load the AppArmor profile that runnerd doctor --apparmor prints"}
	}
	d := &InstanceDiagnosis{RootMode: instances.RootMode(host), Layer: string(host.Method), Sharing: string(host.Sharing)}
	fit, by := cfg.Instances.within(hostlimits.Read())
	d.Fit, d.LimitedBy = fit.Max, by
	d.WhyNotOnDemand = whyNotOnDemand(ctx, cfg, host, dir)
	d.OnDemand = d.WhyNotOnDemand == ""
	if found := emulation.Probe(ctx, shim, cfg.Images.Emulate, cfg.Images.Emulators); len(found) > 0 {
		d.Emulation = &found
	}
	switch {
	case !host.IDs.Ranged() && cfg.Images.IDs != imagesSingle:
		d.Remedy = "for real users and owners, give this user 65536 ids in /etc/subuid and /etc/subgid, and install newuidmap"
	case host.Method == layer.Copy && cfg.Images.Layer == imagesAuto:
		d.Remedy = "to avoid a copy of the image per instance, install fuse-overlayfs, or put data_dir on a local file system"
	case host.Sharing == layer.Unshared && cfg.Images.Sharing == imagesAuto:
		d.Remedy = "to let unpacked images share equal files, put data_dir on XFS or Btrfs"
	}
	return d
}

func whyNotOnDemand(ctx context.Context, cfg Config, host layer.Host, dir string) string {
	if !cfg.Images.OnDemand {
		return "images.on_demand is false"
	}
	err := host.ProbeOnDemand(ctx, fileServer(host.Shim), dir)
	switch {
	case err == nil:
		return ""
	case strings.Contains(err.Error(), ondemand.Device):
		return err.Error() + "; load the fuse module, and let this user read and write " + ondemand.Device
	}
	return strings.ReplaceAll(err.Error(), "\n", "; ")
}

func (d *InstanceDiagnosis) String() string {
	if d == nil {
		return ""
	}
	text := fmt.Sprintf("instances: root mode %s, layer %s, sharing %s\n", d.RootMode, d.Layer, d.Sharing)
	if d.Problem != "" {
		text = "instances: unavailable: " + d.Problem + "\n"
	}
	if d.Remedy != "" {
		text += "        " + d.Remedy + "\n"
	}
	if d.LimitedBy != "" {
		text += fmt.Sprintf("        up to %d fit, if memory suffices; the limit is %s\n", d.Fit, d.LimitedBy)
	}
	if d.OnDemand {
		text += "        large images from other runners load on demand\n"
	} else if d.WhyNotOnDemand != "" {
		text += "        images are copied whole before a start: " + d.WhyNotOnDemand + "\n"
	}
	if d.Emulation != nil {
		for _, e := range *d.Emulation {
			text += "        " + e.String() + "\n"
		}
	}
	return text
}
