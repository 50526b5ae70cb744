// Package device opens the broker of accelerators. The packages below it find a batch job's
// devices, serve skerry-lease, and test devices for the doctor.
package device

import (
	"context"

	"skerry.internal/npu"
	"skerry.internal/npu/manifest"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/internal/disk"
	"skerry.internal/runnerd/internal/host"
)

// Config has the drivers of a host with devices, and the operator's settings for them.
type Config struct {
	Drivers []npu.Driver
	Probe   npu.Prober
	Keeper  npu.KeeperConfig
	// These are the keys of the same names below npu.
	MetricsAgents bool
	Workloads     string
	Assets        map[string]string
}

// Group has the host's accelerators. Its fields are nil on a host without any.
type Group struct {
	Devices   *devices.Devices
	Workloads *devices.Workloads
}

// Open recovers the leases, and reads the workloads' manifests.
func (g *Group) Open(ctx context.Context, r host.Runner, d *disk.Group, c Config) (err error) {
	if g.Devices, err = devices.Open(ctx, c.Keeper, c.Drivers, d.Journal, c.Probe, r.Log); err != nil {
		return err
	}
	if err := g.Devices.Register(r.Metrics, c.MetricsAgents); err != nil {
		return err
	}
	g.Workloads, err = devices.OpenWorkloads(c.Workloads, manifest.Options{Assets: c.Assets}, r.Log)
	return err
}

// Start follows recovery. isLive reports whether the holder of a lease still exists.
func (g *Group) Start(isLive func(holder string) bool) {
	if g.Devices != nil {
		g.Devices.Start(isLive)
	}
}

// Leased returns the devices that have a holder.
func (g *Group) Leased() (held []npu.Device) {
	for _, status := range g.Devices.Devices() {
		if status.Holder != nil {
			held = append(held, status.Device)
		}
	}
	return held
}

// Close leaves the leases to the next daemon.
func (g *Group) Close() {
	if g.Devices != nil {
		g.Devices.Close()
	}
}
