package runnerd

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"time"

	"skerry.internal/config"
	"skerry.internal/npu"
	"skerry.internal/npu/ascend"
	"skerry.internal/npu/cdi"
	"skerry.internal/npu/fake"
	"skerry.internal/npu/nvidia"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/internal/device"
	"skerry.internal/runnerd/internal/device/chipmemory"
)

// NPU says which accelerators there are for agents, and who comes first.
type NPU struct {
	// Device drivers: ascend, nvidia, cdi, fake, or auto (ascend and nvidia, if their tools are installed). Empty disables devices.
	Drivers []string `yaml:"drivers"`
	// Ids of the devices to offer, such as ascend0. Empty means all.
	Only []string `yaml:"only"`
	// Number of devices that the fake driver simulates.
	Fake int `yaml:"fake"`
	// Directory of files that inject faults into fake devices.
	FakeState string      `yaml:"fake_state"`
	Ascend    AscendPaths `yaml:"ascend"`
	Nvidia    NvidiaPaths `yaml:"nvidia"`
	CDI       CDI         `yaml:"cdi"`
	// Include agent names in the skerry_npu_held metric.
	MetricsAgents bool `yaml:"metrics_agents"`
	// How often to poll device state.
	ScanEvery config.Duration `yaml:"scan_every"`
	// Directory of workload manifests (*.yaml), added to the built-in ones.
	Workloads string `yaml:"workloads"`
	// Host paths of the assets that manifests use, by name.
	Assets map[string]string `yaml:"assets"`
	// Any text that names what workloads use of the host: assets that are not pinned, and servers on it. Runners with the same text declare that
	// theirs are interchangeable, so such jobs may visit them. Empty keeps those jobs at home, unless they use several nodes.
	SharedID string `yaml:"shared_id"`
	// Fair-share weights by agent name. Other agents have weight 1.
	Weights map[string]float64 `yaml:"weights"`
	// Maximum number of devices that an agent and its children hold concurrently. 0 means unlimited.
	PerAgent int `yaml:"per_agent"`
	// How long a request that does not fit waits before free devices are reserved for it.
	ReserveAfter config.Duration `yaml:"reserve_after"`
	Health       NPUHealth       `yaml:"health"`
	// Actions by fault code, such as "80C98008" or "Xid 62", that replace the built-in ones: ignore, program, drain, withdraw or quarantine.
	FaultCodes map[string]string `yaml:"fault_codes"`
}

// AscendPaths are files of the host; empty: the vendor's places.
type AscendPaths struct {
	// Directory of device nodes. Empty means /dev.
	Dev string `yaml:"dev"`
	// Path of npu-smi. Empty means /usr/local/bin/npu-smi or /usr/local/sbin/npu-smi.
	SMI string `yaml:"npu_smi"`
	// Driver directory. Empty means /usr/local/Ascend/driver.
	Driver string `yaml:"driver"`
	// Toolkit directory. Empty means /usr/local/Ascend/ascend-toolkit/latest, or /usr/local/Ascend/cann if only that exists.
	Toolkit string `yaml:"toolkit"`
	// Additional paths mounted read-only for commands with devices.
	Mounts []string `yaml:"mounts"`
	// Scripts that set the toolkit's variables, sourced in order. Empty means the set_env.sh of the toolkit and of NNAL/ATB.
	SetEnv []string `yaml:"set_env"`
	// Name the nodes in a sandbox /dev/davinci0 upwards instead of as on the host. dcmi_get_driver_health then reports an error.
	RenumberNodes bool           `yaml:"renumber_nodes"`
	Topology      AscendTopology `yaml:"topology"`
	// Where npu-smi reads the inventory: host, or sandbox (one per chip, without readings). Empty means sandbox where the driver would otherwise lock the chips.
	Scan string `yaml:"scan"`
}

// NvidiaPaths are files of the host; empty: the vendor's places.
type NvidiaPaths struct {
	// Directory of device nodes. Empty means /dev.
	Dev string `yaml:"dev"`
	// Directory of the driver's procfs files. Empty means /proc/driver/nvidia.
	Proc string `yaml:"proc"`
	// Path of nvidia-smi. Empty means the standard location.
	SMI string `yaml:"nvidia_smi"`
	// Directories of driver libraries outside the loader's search path. Images get the driver's libraries from these or from the standard directories.
	Libraries []string `yaml:"libraries"`
	// Additional paths mounted read-only for commands with devices.
	Mounts []string `yaml:"mounts"`
}

// CDI says which specifications of the Container Device Interface are followed.
type CDI struct {
	// Directories of Container Device Interface specifications. Empty means /etc/cdi and /var/run/cdi.
	Dirs []string `yaml:"dirs"`
	// Device kinds to offer, such as "vendor.com/class". Empty means all that no other driver finds.
	Kinds []string `yaml:"kinds"`
	// Names of CDI hooks that are safe to skip.
	IgnoreHooks []string `yaml:"ignore_hooks"`
}

const driverAuto = "auto"

func defaultNPU() NPU {
	return NPU{Drivers: []string{driverAuto}, Only: []string{}, ScanEvery: config.Duration(15e9), Weights: map[string]float64{}, Assets: map[string]string{}, ReserveAfter: config.Duration(600e9), Ascend: AscendPaths{Mounts: []string{}, SetEnv: []string{}, Topology: AscendTopology{Counts: []int{}}},
		Health: NPUHealth{ResetWait: config.Duration(30e9)}, FaultCodes: map[string]string{},
		Nvidia: NvidiaPaths{Libraries: []string{}, Mounts: []string{}}, CDI: CDI{Dirs: []string{}, Kinds: []string{}, IgnoreHooks: []string{}}}
}

func (n NPU) validate() error {
	for i, name := range n.Drivers {
		if !slices.Contains([]string{driverAuto, "ascend", "nvidia", "cdi", "fake"}, name) || slices.Contains(n.Drivers[:i], name) {
			return &config.FieldError{Field: "npu.drivers", Problem: fmt.Sprintf("has %q, which is unknown or there already", name), Remedy: "use auto, or some of ascend, nvidia, cdi, fake"}
		}
	}
	for agent, w := range n.Weights {
		if !(w > 0) || math.IsInf(w, 0) {
			return &config.FieldError{Field: "npu.weights." + agent, Problem: fmt.Sprintf("is %v", w), Remedy: "use a number over 0; 1 is what others have"}
		}
	}
	for name, file := range n.Assets {
		if !filepath.IsAbs(file) || filepath.Clean(file) != file {
			return &config.FieldError{Field: "npu.assets." + name, Problem: fmt.Sprintf("%q is not a clean absolute path", file), Remedy: "name a file or directory of this host"}
		}
	}
	if n.Fake < 0 || n.Fake > 1024 || n.PerAgent < 0 || n.ScanEvery <= 0 || n.ReserveAfter < 0 {
		return &config.FieldError{Field: "npu.scan_every", Problem: "scan_every must be over 0; fake (at most 1024), per_agent and reserve_after not negative", Remedy: "use the defaults"}
	}
	if err := n.Health.validate(); err != nil {
		return err
	}
	if err := n.validateCodes(); err != nil {
		return err
	}
	return n.Ascend.validate()
}

// allDrivers of the configuration, whether they find anything or not.
func (n NPU) allDrivers(env driverEnv) []npu.Driver {
	wants := func(name string, present bool) bool {
		return slices.Contains(n.Drivers, name) || present && slices.Contains(n.Drivers, driverAuto)
	}
	var out []npu.Driver
	a := ascend.New(ascend.Config{Dev: n.Ascend.Dev, SMI: n.Ascend.SMI, Driver: n.Ascend.Driver, Toolkit: n.Ascend.Toolkit, Mounts: n.Ascend.Mounts,
		SetEnv: n.Ascend.SetEnv, DataDir: env.dataDir, RenumberNodes: n.Ascend.RenumberNodes, Topology: n.Ascend.Topology.rules(),
		Isolation: n.isolation(env), Bwrap: n.Ascend.bwrap(env), Codes: n.codes()})
	if wants("ascend", a.Present()) {
		out = append(out, a)
	}
	g := nvidia.New(nvidia.Config{Dev: n.Nvidia.Dev, Proc: n.Nvidia.Proc, SMI: n.Nvidia.SMI, Libraries: n.Nvidia.Libraries, Mounts: n.Nvidia.Mounts})
	if wants("nvidia", g.Present()) {
		out = append(out, g)
	}
	if wants("cdi", false) {
		out = append(out, cdi.New(cdi.Config{Dirs: n.CDI.Dirs, Kinds: n.CDI.Kinds, IgnoreHooks: n.CDI.IgnoreHooks, BusOf: g.BusOf}))
	}
	if wants("fake", n.Fake > 0) {
		out = append(out, fake.New(fake.Config{Count: cmp.Or(n.Fake, defaultFake), Dir: n.FakeState}))
	}
	return out
}

// defaultFake is how many devices the driver fake has unless the configuration says it.
const defaultFake = 8

func (n NPU) reserveAfter() time.Duration { return cmp.Or(n.ReserveAfter.D(), 10*time.Minute) }

// openDevices takes up the leases of devices, where the host has any.
func (d *Daemon) openDevices(ctx context.Context) error {
	probe := devices.Prober(d.host.Sandboxes)
	drivers := d.cfg.NPU.drivers(driverEnv{dataDir: d.cfg.DataDir, bwrap: d.cfg.Sandbox.Bwrap, probe: probe, leased: d.device.Leased})
	if len(d.cfg.NPU.Drivers) == 0 { // it lacks its chips on purpose
		if err := chipmemory.Forget(ctx, d.disk.Journal); err != nil {
			return err
		}
	}
	if d.cfg.StorageOnly || len(drivers) == 0 {
		return nil
	}
	n := d.cfg.NPU
	if n.Ascend.isolated() && slices.ContainsFunc(drivers, func(driver npu.Driver) bool { return driver.Name() == "ascend" }) {
		d.deps.Logger.Info("Ascend chips are read in sandboxes and report no readings; see npu.ascend.scan")
		if n.Health.ResetCommand != "" {
			d.deps.Logger.Warn("npu.health.reset_command will not run for Ascend chips, because a sandbox cannot see who uses their cards")
		}
	}
	policy := npu.Policy{Weights: n.Weights, MaxHeld: n.PerAgent, ReserveAfter: n.ReserveAfter.D()}
	changed := func() { d.exec.Engine.Gangs.Announce() } // devices change only after the engine has recovered
	return d.device.Open(ctx, d.runner, &d.disk, device.Config{
		Keeper:  npu.KeeperConfig{Policy: policy, ScanEvery: n.ScanEvery.D(), Changed: changed, Health: n.Health.keeperConfig(d.host.Shim, n.codes())},
		Drivers: drivers, Probe: probe, MetricsAgents: n.MetricsAgents, Workloads: n.Workloads, Assets: n.Assets})
}
