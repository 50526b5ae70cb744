package npu

import (
	"context"
	"slices"
	"time"
)

// Driver knows one kind of device. Its methods may be called at once by several.
type Driver interface {
	// Name is the driver's word, [a-z0-9-]+.
	Name() string
	// Scan looks at what the host has now. One device that can't be read costs
	// nothing but that device: it is listed with its Fault, or its row among
	// Scan.Unreadable. An error (a *Fault where the tool said why) means that nothing
	// is known of any. It ends by ctx.
	Scan(ctx context.Context) (Scan, error)
	// Needs says what a sandbox must have to use exactly these devices, which are
	// of one scan, in ascending order, and no others. It only looks at the host's
	// files.
	Needs(devices []Device) (Needs, error)
	// Probe is the program that proves, in a sandbox with the Needs of one device,
	// that it can be used from there.
	Probe(d Device) Probe
}

// Refresher is a Driver that can read known devices faster than by a Scan.
type Refresher interface {
	// Refresh runs the tool once if the devices are healthy. It may list others too.
	Refresh(ctx context.Context, devices []Device) (Scan, error)
}

// diagnoser is a Driver with a slower Refresh, for chips that are under suspicion.
type diagnoser interface {
	Diagnose(ctx context.Context, devices []Device) (Scan, error)
}

// Exerciser is a Driver with a probe that uses the chip.
type Exerciser interface {
	// Exercise returns a probe that fails with ReasonUnusable, with ReasonNoRuntime, or with
	// ReasonUnsupported if the host lacks the software for it.
	Exercise(d Device) Probe
}

// driverAs finds an optional interface, also behind wrappers that have an Unwrap method.
func driverAs[T any](d Driver) (T, bool) {
	found, ok := d.(T)
	if wrapper, wraps := d.(interface{ Unwrap() Driver }); wraps && !ok {
		return driverAs[T](wrapper.Unwrap())
	}
	return found, ok
}

// Scan is what a driver found.
type Scan struct {
	At      time.Time
	Devices []Device // sorted
	// Unreadable are rows of the tool's output that could not be read, with why.
	Unreadable []string
	// Versions of driver and tool, by their names.
	Versions map[string]string
	// Live is set if the scan read the chips' current health and use. Otherwise only probes do.
	Live bool
	// Excluded are the host's devices that the configuration leaves to others.
	Excluded []Device
	// Partial is set if a card may have chips that the tool does not show, as under a device cgroup.
	Partial bool
}

// Needs are what a sandbox gets beside what all sandboxes have.
type Needs struct {
	Nodes  []Node
	Mounts []Mount
	// Env are variables that the sandbox must have. Variables that are lists of
	// paths stand in Paths.
	Env map[string]string
	// Paths are put before what the variable has otherwise, joined by ':'.
	Paths map[string][]string
	// Groups are the numbers of groups that may open the nodes.
	Groups []int
	// Visible are the devices as the sandbox numbers them: Visible[i] is i there.
	Visible []DeviceID
	// Defaults are variables that a command may override.
	Defaults map[string]string
	// PCIDevices are the addresses that the sandbox's /sys must list.
	PCIDevices []string
	// OwnedByNamespace is set if the driver assigns an opened device to the caller's mount namespace.
	OwnedByNamespace bool
	// InImage, if set, replaces these needs in a container image, which brings its
	// own toolkit.
	InImage *Needs
	// Rank is what a rank of a gang needs in addition, also in an image.
	Rank RankNeeds
}

// RankNeeds show a sandbox how its devices reach those of other hosts.
type RankNeeds struct {
	Mounts []Mount
	// Path are more directories for PATH.
	Path []string
}

// PCIAddresses returns the known bus addresses of the devices, each once.
func PCIAddresses(devices []Device) []string {
	var out []string
	for _, d := range devices {
		if d.Bus != "" && !slices.Contains(out, d.Bus) {
			out = append(out, d.Bus)
		}
	}
	return out
}

// Node is a character device in a sandbox.
type Node struct {
	Host, Sandbox string // absolute paths
}

// Mount is a file or directory of the host that the sandbox sees read-only.
type Mount struct {
	Host, Sandbox string // absolute paths
}

// Probe is a command, and what to make of its end.
type Probe struct {
	Argv    []string
	Timeout time.Duration
	// Judge gives nil where the device can be used. code is the command's exit
	// status, or -1 where it was ended by a signal or the time limit.
	Judge func(code int, stdout []byte) *Fault
	// Read, if set, returns the readings in the output of a probe that passed.
	Read func(stdout []byte) Readings
	// Explain, if set, runs after ReasonUnhealthy, a warning or a failed lease. Its fault has the
	// vendor's code. With ActionIgnore, the chip can be used.
	Explain *Probe
	// WholeCard, if set, reads what this probe cannot, in a sandbox with all chips of the card.
	// It runs instead if scans cannot read the chip and the card is idle.
	WholeCard *Probe
}
