package runnerd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"skerry.internal/internal/linux/mountns"
	"skerry.internal/internal/telemetry/redact"
	"skerry.internal/npu"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/internal/device/acceptance"
	"skerry.internal/sandbox"
)

// NPUCheck is the outcome of one step of DoctorNPU.
type NPUCheck struct {
	Name   string `json:"name"`
	Detail string `json:"detail,omitempty"`
	// Error is empty if the check passed.
	Error string `json:"error,omitempty"`
}

// NPUDoctorOptions select the software that DoctorNPU tests.
type NPUDoctorOptions struct {
	// Image is one of sandbox.images. Empty means the default root file system.
	Image string
	// Python is an interpreter of the image, or else of the host. Empty means python3.
	Python string
	// Framework is torch_npu, mindspore or torch, and must compute on every device.
	// Empty means the first that is installed, if any.
	Framework string
	// ShortLeases is how many leases of Ascend chips to run back to back.
	ShortLeases int
}

// DoctorNPU tests the host's accelerators without a daemon and reports each check
// as it ends, without host names and secrets. It skips leased devices but takes no
// leases, so the others must be drained. An error means that the checks could not run,
// and is also reported as a check.
func DoctorNPU(ctx context.Context, cfg Config, options NPUDoctorOptions, report func(NPUCheck)) error {
	redactor := siteRedactor(cfg, options.Image)
	run := acceptance.Run{Python: cmp.Or(options.Python, "python3"), Framework: options.Framework, Only: cfg.NPU.Only, ShortLeases: options.ShortLeases, Redactor: redactor}
	run.Report = func(name, detail string, err error) {
		check := NPUCheck{Name: name, Detail: redactor.Text(detail)}
		if err != nil {
			check.Error = redactor.Text(err.Error())
		}
		report(check)
	}
	err := options.prepare(&cfg, &run)
	if err == nil {
		err = acceptNPU(ctx, cfg, run, options.Image)
	}
	if err != nil {
		run.Report("setup", "", err)
	}
	return err
}

// prepare checks the options, and mounts the installation of a host's interpreter.
func (o NPUDoctorOptions) prepare(cfg *Config, run *acceptance.Run) (err error) {
	if o.Framework != "" && !slices.Contains(acceptance.Frameworks, o.Framework) {
		return fmt.Errorf("--framework: %q is unknown; use one of %s", o.Framework, strings.Join(acceptance.Frameworks, ", "))
	}
	if o.ShortLeases < 0 {
		return errors.New("--short-leases: it is negative; use 0 to skip this check")
	}
	cfg.Sandbox.ReadOnly = cfg.Sandbox.readOnly()
	if !strings.Contains(o.Python, "/") || o.Image != "" || cfg.Sandbox.Containerd.Image != "" {
		return nil
	}
	if run.Python, err = filepath.Abs(o.Python); err != nil {
		return err
	}
	dirs, err := acceptance.Installation(run.Python)
	if err != nil {
		return fmt.Errorf("--python: %w; name an interpreter of this host, or add --image", err)
	}
	for _, dir := range dirs {
		if !slices.ContainsFunc(cfg.Sandbox.ReadOnly, func(shown string) bool { return strings.HasPrefix(dir+"/", shown+"/") }) {
			cfg.Sandbox.ReadOnly = append(cfg.Sandbox.ReadOnly, dir)
			run.Report("interpreter", "mounted "+dir+" for this test; commands see it only if it is in sandbox.read_only", nil)
		}
	}
	return nil
}

func acceptNPU(ctx context.Context, cfg Config, run acceptance.Run, image string) (err error) {
	env := driverEnv{dataDir: cfg.DataDir, bwrap: cfg.Sandbox.Bwrap, probe: func(ctx context.Context, d npu.Driver, device npu.Device) *npu.Fault {
		return devices.Prober(run.Host)(ctx, d, device)
	}}
	env.leased = func() []npu.Device { return run.Leased }
	drivers := cfg.NPU.allDrivers(env)
	if len(drivers) == 0 {
		return errors.New("npu.drivers: no accelerator driver was found; install the vendor's driver, or set its paths under npu in the configuration")
	}
	shim, err := findShim(cfg.Sandbox.Shim)
	if err != nil {
		return err
	}
	if run.Dir, err = os.MkdirTemp("", "skerry-doctor-"); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(run.Dir) }()
	if run.Host, err = openSandbox(ctx, cfg, sandbox.Config{Shim: shim, StateDir: run.Dir}, slog.New(slog.DiscardHandler)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, run.Host.Close()) }()
	if run.Policy, err = acceptancePolicy(ctx, cfg, run.Host, image); err != nil {
		return err
	}
	run.Bwrap, run.RenumberNodes = cfg.NPU.Ascend.bwrap(env), cfg.NPU.Ascend.RenumberNodes
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	run.Report("sandbox", fmt.Sprintf("%s, Linux %s, %s, uid %d, image %s, host's mount namespace %t", run.Host.Report().Tier,
		strings.TrimSpace(string(kernel)), runtime.GOARCH, os.Getuid(), cmp.Or(run.Host.Image(run.Policy), "none"), mountns.IsHost()), nil)
	run.ReadLeases(ctx, cfg.DataDir)
	for _, d := range drivers {
		run.Driver(ctx, d)
	}
	return ctx.Err()
}

// siteRedactor knows the names and secrets that this process can find.
func siteRedactor(cfg Config, image string) *redact.Redactor {
	r, names := redact.ForProcess(), append([]string{cfg.Name}, cfg.Coordinators...)
	for _, name := range append([]string{image, cfg.Sandbox.Containerd.Image}, cfg.Sandbox.Images...) {
		if registry, _, ok := strings.Cut(name, "/"); ok && strings.ContainsAny(registry, ".:") {
			names = append(names, registry)
		}
	}
	for _, name := range names {
		r.Name(name)
	}
	return r
}

func acceptancePolicy(ctx context.Context, cfg Config, host *sandbox.Host, image string) (policy sandbox.Policy, err error) {
	policy = cfg.basePolicy()
	if image == "" {
		return policy, nil
	}
	allowed := cfg.Sandbox.allowedImages(host)
	if policy.Image, err = allowed.Resolve(image); err != nil {
		return policy, fmt.Errorf("image: %q is not allowed; add it to sandbox.images and use the containerd backend; with bubblewrap, try it with skerry sh --image NAME --npu 1", image)
	}
	return policy, allowed.Pull(ctx, "doctor", policy.Image)
}
