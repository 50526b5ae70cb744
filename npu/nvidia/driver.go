package nvidia

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"skerry.internal/npu"
	"skerry.internal/npu/internal/exercise"
	"skerry.internal/npu/tool"
)

// Config says where the host has what. Zero values are the vendor's places.
type Config struct {
	// Dev is the directory of the device nodes; /dev.
	Dev string
	// Proc is that of the kernel driver; /proc/driver/nvidia.
	Proc string
	// SMI is the tool, which sandboxes see at the same place; /usr/bin/nvidia-smi.
	SMI string
	// Libraries are directories with the driver's libraries that the system's loader
	// does not search; /usr/local/nvidia/lib64 and /usr/local/nvidia/lib where they are.
	Libraries []string
	// Mounts are further paths that sandboxes see read-only, as on the host.
	Mounts []string
	// Timeout bounds one run of the tool, which is slow without its persistence
	// daemon; 20 s.
	Timeout time.Duration
}

// maxOutput bounds what one run of the tool may print, in bytes: it lists all
// clocks of each GPU.
const maxOutput = 32 << 20

// Driver is an npu.Driver of GPUs.
type Driver struct {
	cfg   Config
	stuck tool.Stuck
}

// New makes a driver; it does not look at the host's GPUs.
func New(cfg Config) *Driver {
	cfg.Dev = cmp.Or(cfg.Dev, "/dev")
	cfg.Proc = cmp.Or(cfg.Proc, "/proc/driver/nvidia")
	cfg.SMI = cmp.Or(cfg.SMI, "/usr/bin/nvidia-smi")
	cfg.Timeout = cmp.Or(cfg.Timeout, 20*time.Second)
	if cfg.Libraries == nil {
		cfg.Libraries = slices.DeleteFunc([]string{"/usr/local/nvidia/lib64", "/usr/local/nvidia/lib"}, func(dir string) bool { return !exists(dir) })
	}
	return &Driver{cfg: cfg}
}

// Present says whether the host looks as if it had GPUs.
func (d *Driver) Present() bool {
	return exists(d.cfg.Proc) || exists(filepath.Join(d.cfg.Dev, controlNode))
}

// Name implements npu.Driver.
func (d *Driver) Name() string { return "nvidia" }

// Scan implements npu.Driver.
func (d *Driver) Scan(ctx context.Context) (npu.Scan, error) {
	log, fault := d.ask(ctx)
	if err := ctx.Err(); err != nil {
		return npu.Scan{}, npu.Faultf(npu.ReasonTimeout, "nvidia-smi: %v", err)
	}
	kernel := d.kernel()
	if len(log.gpus) == 0 && len(kernel) == 0 {
		if fault == nil {
			fault = npu.Faultf(npu.ReasonToolFailed, "nvidia-smi shows no GPU")
		}
		return npu.Scan{}, fault
	}
	scan := npu.Scan{At: time.Now(), Live: true, Unreadable: log.unreadable, Versions: map[string]string{"driver": log.driver, "cuda": log.cuda}}
	if fault != nil {
		scan.Unreadable = append(scan.Unreadable, "nvidia-smi: "+fault.Error())
	}
	for _, g := range log.gpus {
		scan.Devices = append(scan.Devices, d.device(g, kernel[g.bus()]))
		delete(kernel, g.bus())
	}
	scan.Devices = append(scan.Devices, d.missed(ctx, kernel)...)
	if err := ctx.Err(); err != nil {
		return npu.Scan{}, npu.Faultf(npu.ReasonTimeout, "nvidia-smi: %v", err)
	}
	d.addEvents(scan.Devices)
	npu.Sort(scan.Devices)
	return scan, nil
}

// Refresh implements npu.Refresher. The tool's time grows with the number of GPUs that it reads.
func (d *Driver) Refresh(ctx context.Context, devices []npu.Device) (npu.Scan, error) {
	log, fault := d.ask(ctx, "-i", strings.Join(npu.PCIAddresses(devices), ","))
	if fault != nil || len(log.gpus) < len(devices) {
		return d.Scan(ctx)
	}
	scan, kernel := npu.Scan{At: time.Now(), Live: true, Unreadable: log.unreadable}, d.kernel()
	for _, g := range log.gpus {
		scan.Devices = append(scan.Devices, d.device(g, kernel[g.bus()]))
	}
	d.addEvents(scan.Devices)
	return scan, nil
}

// Exercise implements npu.Exerciser.
func (d *Driver) Exercise(npu.Device) npu.Probe { return exercise.Probe("libcuda.so.1", "check_cuda") }

// ask runs the tool for all GPUs, or for those that args name. What it printed is
// read also where it failed.
func (d *Driver) ask(ctx context.Context, args ...string) (log, *npu.Fault) {
	out, code, fault := tool.Command{Path: d.cfg.SMI, Args: append([]string{"-q", "-x"}, args...), Env: d.libraries(), Timeout: d.cfg.Timeout,
		MaxOutput: maxOutput, Stuck: &d.stuck}.Run(ctx)
	if fault != nil {
		return log{}, fault
	}
	return parseLog(out), faultOf(code, out)
}

// missed asks for each GPU alone that the kernel's driver has and the tool did not
// tell of.
func (d *Driver) missed(ctx context.Context, kernel map[string]card) []npu.Device {
	devices := make([]npu.Device, 0, len(kernel))
	var mu sync.Mutex
	var all sync.WaitGroup
	for bus, c := range kernel {
		all.Go(func() {
			alone, fault := d.ask(ctx, "-i", bus)
			g := gpu{Bus: bus, Name: c.model}
			if i := slices.IndexFunc(alone.gpus, func(g gpu) bool { return g.bus() == bus }); i >= 0 {
				g, fault = alone.gpus[i], nil
			} else if fault == nil {
				fault = npu.Faultf(npu.ReasonToolFailed, "nvidia-smi does not list it")
			}
			dev := d.device(g, c)
			if fault != nil {
				dev.Health, dev.Fault = npu.HealthUnknown, fault
			}
			mu.Lock()
			defer mu.Unlock()
			devices = append(devices, dev)
		})
	}
	all.Wait()
	return devices
}

// device joins what the tool and the kernel's driver tell of a GPU.
func (d *Driver) device(g gpu, c card) npu.Device {
	dev := npu.Device{Kind: d.Name(), Model: cmp.Or(g.Name, c.model), Card: npu.Unknown, Chip: npu.Unknown, Logic: npu.Unknown, Physical: npu.Unknown,
		Bus: g.bus(), Memory: g.memory(), IdleMemory: max(1<<30, g.memory()/20), Readings: g.readings()}
	if n, err := strconv.Atoi(cmp.Or(c.minor, g.Minor)); err == nil && n >= 0 {
		dev.Logic = npu.LogicID(n)
	}
	if n, err := strconv.Atoi(cmp.Or(g.Module, g.ModuleOld)); err == nil && n >= 0 {
		dev.Physical = npu.PhysicalID(n)
	}
	var why *npu.Fault
	dev.Health, why = g.health()
	if dev.Logic == npu.Unknown {
		dev.ID = npu.DeviceID("nvidia-" + dev.Bus)
		dev.Fault = npu.Faultf(npu.ReasonNoNumber, "neither nvidia-smi nor the kernel's driver reported the device node of the GPU at %s", dev.Bus)
		return dev
	}
	dev.ID = npu.DeviceID("nvidia" + strconv.Itoa(int(dev.Logic)))
	dev.Node = filepath.Join(d.cfg.Dev, string(dev.ID))
	if _, fault := nodeGroup(dev.Node); why == nil && fault != nil {
		why = fault
	}
	dev.Fault = why
	return dev
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
