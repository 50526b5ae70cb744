package runnerd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"strings"

	"skerry.internal/runnerd/internal/acceptance"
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
	// Python is an interpreter in the sandbox. Empty means python3.
	Python string
}

// DoctorNPU tests the host's accelerators without a daemon and reports each check
// as it ends. It takes no leases, so the devices must be idle. An error means that
// the checks could not run.
func DoctorNPU(ctx context.Context, cfg Config, options NPUDoctorOptions, report func(NPUCheck)) (err error) {
	cfg.Sandbox.ReadOnly = cfg.Sandbox.readOnly()
	drivers := cfg.NPU.drivers(cfg.DataDir)
	if len(drivers) == 0 {
		return errors.New("npu.drivers: no accelerator driver was found; install the vendor's driver, or set its paths under npu in the configuration")
	}
	shim, err := findShim(cfg.Sandbox.Shim)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "skerry-doctor-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	host, err := openSandbox(ctx, cfg, sandbox.Config{Shim: shim, StateDir: dir}, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, host.Close()) }()
	run := acceptance.Run{Host: host, Python: cmp.Or(options.Python, "python3"), Dir: dir, Report: func(name, detail string, err error) {
		check := NPUCheck{Name: name, Detail: detail}
		if err != nil {
			check.Error = err.Error()
		}
		report(check)
	}}
	if run.Policy, err = acceptancePolicy(ctx, cfg, host, options.Image); err != nil {
		return err
	}
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	report(NPUCheck{Name: "sandbox", Detail: fmt.Sprintf("%s, Linux %s, %s, uid %d, image %s",
		host.Report().Tier, strings.TrimSpace(string(kernel)), runtime.GOARCH, os.Getuid(), cmp.Or(host.Image(run.Policy), "none"))})
	for _, d := range drivers {
		run.Driver(ctx, d)
	}
	return ctx.Err()
}

func acceptancePolicy(ctx context.Context, cfg Config, host *sandbox.Host, image string) (policy sandbox.Policy, err error) {
	policy = cfg.basePolicy()
	if image == "" {
		return policy, nil
	}
	allowed := cfg.Sandbox.allowedImages(host)
	if policy.Image, err = allowed.Resolve(image); err != nil {
		return policy, fmt.Errorf("image: %q is not allowed; add it to sandbox.images and use the containerd backend", image)
	}
	return policy, allowed.Pull(ctx, "doctor", policy.Image)
}
