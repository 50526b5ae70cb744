// Package ending says who the end of a command or an instance belongs to (I12).
//
// # Evidence and suspicion
//
// Evidence replaces a result, and a suspicion only annotates it.
//
// A fault needs evidence: the cluster has ended the work, has failed one of its reads, writes or requests, or has
// damaged its files or devices. Mark then gives the end to the cluster, and it is never a success.
//
// Anything else that may have affected the work, such as a wait, is a suspicion. That the work then failed is no
// evidence, because tests fail by themselves all the time. Suspect adds an annotation, and changes nothing else.
//
// A fault stays with an instance until its next start, because later commands work on what the earlier ones have
// left. A suspicion never affects another command. docs/guides/faults.md states the evidence for each cause.
//
// Owners and causes are stored, and are labels of metrics, so their values never change.
package ending

import (
	"maps"
	"slices"
)

// The owners.
const (
	Task    = "task"
	Limit   = "limit"
	Caller  = "caller"
	Cluster = "cluster"
)

// The causes. docs/guides/faults.md describes them.
const (
	Exited      = "exited"
	StartFailed = "start_failed"
	Joined      = "joined"

	Timeout = "timeout"
	Memory  = "memory"
	Disk    = "disk"

	Requested = "requested"

	Drain            = "drain"
	PilotEnded       = "pilot_ended"
	RunnerLost       = "runner_lost"
	Reboot           = "reboot"
	Lost             = "lost"
	HostMemory       = "host_memory"
	HostDisk         = "host_disk"
	ImageUnavailable = "image_unavailable"
	ImageDamaged     = "image_damaged"
	RunnerError      = "runner_error"
	NoCapacity       = "no_capacity"
	Unreachable      = "unreachable"
	FilesLost        = "files_lost"
	Fenced           = "fenced"
	Operator         = "operator"
	DeviceFault      = "device_fault"
	DaemonDown       = "daemon_down"
	// DeviceBusy comes only from runners of release 0.7 or earlier. Later ones report the suspicion DeviceShared.
	DeviceBusy = "device_busy"
)

var owners = map[string]string{
	Exited: Task, StartFailed: Task, Joined: Task,
	Timeout: Limit, Memory: Limit, Disk: Limit,
	Requested: Caller,
	Drain:     Cluster, PilotEnded: Cluster, RunnerLost: Cluster, Reboot: Cluster, Lost: Cluster, HostMemory: Cluster, HostDisk: Cluster,
	ImageUnavailable: Cluster, ImageDamaged: Cluster, RunnerError: Cluster, NoCapacity: Cluster, Unreachable: Cluster, FilesLost: Cluster, Fenced: Cluster, Operator: Cluster,
	DeviceFault: Cluster, DeviceBusy: Cluster, DaemonDown: Cluster,
}

// Owner returns "" for an unknown cause.
func Owner(cause string) string { return owners[cause] }

// IsFault reports whether the cluster owns a cause.
func IsFault(cause string) bool { return owners[cause] == Cluster }

// Causes returns all causes, sorted.
func Causes() []string { return slices.Sorted(maps.Keys(owners)) }

// Faults returns the cluster's causes, sorted.
func Faults() []string {
	return slices.DeleteFunc(Causes(), func(cause string) bool { return !IsFault(cause) })
}

// Labels that name an instance in lists and in the history.
const (
	// LabelName is the container's name.
	LabelName = "skerry.name"
	// LabelImage is the image or template, as the user named it.
	LabelImage = "skerry.image"
	// LabelRun is shared by the instances of one wrapped command.
	LabelRun = "skerry.run"
)
