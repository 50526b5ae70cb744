package rpc

import (
	"slices"
	"sync/atomic"

	"skerry.internal/envmgr"
	"skerry.internal/internal/base/netfallback"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/disk/damage"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/internal/tools/toolhost"
)

// inventory is what the runner reports to placement.
type inventory struct {
	data          dataDisk
	engine        *execution.Engine
	environments  *envmgr.Service
	devices       *devices.Devices
	workers       *toolhost.Host
	toolServices  []string
	damage        *damage.Monitor
	launchProblem func() string
	ownDrain      func() *skerryv1.RunnerDrain
	current       func() settings
	polled        *atomic.Bool // see pilot
	submitter     *submitter
	scheduling    scheduling
}

func (s inventory) get() *skerryv1.WatchWorkspacesResponse {
	now := &skerryv1.WatchWorkspacesResponse{Inventory: true, Volumes: s.current().Volumes, Capacity: capacity(s.engine, s.current().MaxResources),
		Serves: []string{skerryv1.PermissionFiles, skerryv1.PermissionShell, skerryv1.PermissionTransfer}}
	if s.environments != nil {
		now.Environments, now.Serves = s.environments.Bases(), append(now.Serves, skerryv1.PermissionEnvironments)
	}
	if s.devices != nil { // and then it has the built-in workloads at least
		total, free := s.devices.Free()
		now.Devices = []*skerryv1.DeviceCount{{Kind: skerryv1.DeviceNPU, Count: uint32(total), Free: uint32(free)}}
		now.Serves = append(now.Serves, skerryv1.PermissionNPU)
	}
	if s.workers != nil {
		now.Serves = append(now.Serves, s.toolServices...)
	}
	if s.launchProblem != nil {
		now.LaunchProblem = s.launchProblem()
	}
	if s.ownDrain != nil {
		now.OwnDrain = s.ownDrain()
	}
	if s.damage != nil {
		now.DamageRevision = s.damage.Revision()
	}
	now.Instances, now.Gangs = s.instances(), &skerryv1.GangReport{Ranks: s.engine.Gangs.Ranks()}
	now.Scheduling = s.scheduling.report()
	n := s.current().Networks
	now.Gangs.Networks = n.Host
	now.Gangs.PublicNetworks = slices.DeleteFunc(slices.Clone(n.Host), func(name string) bool { return !slices.Contains(n.Public, name) })
	return now
}

// instances returns nil for a runner without a manager of instances.
func (s inventory) instances() *skerryv1.InstanceReport {
	if s.submitter.instances == nil {
		return nil
	}
	report := s.submitter.instances.Report()
	if s.submitter.checkInstances() != nil {
		report.Summary.Problem = "its sandboxes are not made by bubblewrap"
	} else if report.Summary.Max == 0 {
		report.Summary.Problem = "its instances.max is 0"
	} else if report.Summary.RootMode == "" && s.submitter.images != nil {
		report.Summary.RootMode = s.submitter.images.RootMode()
	}
	if s.submitter.images != nil {
		report.Summary.Emulates = s.submitter.images.Emulators.Offered()
		report.Summary.MaxImageBytes = uint64(imagestore.MaxUpload(s.submitter.images))
	}
	if n := s.current().Networks; n.Missing == nil {
		report.Networks, report.PublicNetworks = n.withoutHost(n.All), n.withoutHost(n.Public)
	} else if n.Fallback == netfallback.Host {
		report.Networks, report.PublicNetworks = []string{n.Fallback}, []string{n.Fallback}
	}
	return report
}

// load is what the runner reports as its work. A pilot adds its busy tool workers,
// because it is ended when it has none.
func (s inventory) load() (running, queued int) {
	running, queued = s.engine.Load()
	if s.polled.Load() && s.workers != nil {
		running += s.workers.Busy()
	}
	return running, queued
}
