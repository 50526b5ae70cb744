package runnerd

import (
	"context"
	"errors"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/npu"
	"skerry.internal/npu/ascend"
	"skerry.internal/runnerd/internal/device/gres"
)

// ForJob returns n restricted to the count devices of the batch job that this
// process is part of. It fails if it cannot tell which they are.
func (n NPU) ForJob(ctx context.Context, dataDir string, count int) (NPU, error) {
	if count == 0 {
		n.Drivers = nil
		return n, nil
	}
	nodes := map[npu.DeviceID][]npu.Node{}
	var host []npu.Device
	var failures error
	for _, driver := range n.allDrivers(driverEnv{dataDir: dataDir}) {
		if a, ok := driver.(*ascend.Driver); ok && n.Ascend.isolated() { // a scan would lock other jobs' chips too
			host = append(host, a.Nodes()...)
			continue
		}
		scan, err := driver.Scan(ctx)
		host, failures = append(host, scan.Devices...), errors.Join(failures, err)
		for _, d := range scan.Devices {
			if d.Node == "" { // a CDI device has only a list of nodes
				needs, _ := driver.Needs([]npu.Device{d}) // without one, the runner reports the device's fault
				nodes[d.ID] = needs.Nodes
			}
		}
	}
	// access(2) consults the device cgroup without opening the device.
	denied := func(n npu.Node) bool { return n.Host != "" && unix.Access(n.Host, unix.R_OK|unix.W_OK) != nil }
	usable := func(d npu.Device) bool {
		return !denied(npu.Node{Host: d.Node}) && !slices.ContainsFunc(nodes[d.ID], denied)
	}
	ids, err := gres.Job{Count: count, Getenv: os.Getenv, Usable: usable}.Select(host)
	if err != nil {
		return n, errors.Join(failures, err)
	}
	n.Only = nil
	for _, id := range ids {
		n.Only = append(n.Only, string(id))
	}
	return n, nil
}

// drivers returns the configured drivers, restricted to npu.only.
func (n NPU) drivers(env driverEnv) []npu.Driver {
	drivers := n.allDrivers(env)
	if len(n.Only) > 0 {
		for i, driver := range drivers {
			drivers[i] = gres.Only(driver, n.Only)
		}
	}
	return drivers
}
