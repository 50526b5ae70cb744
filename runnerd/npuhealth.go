package runnerd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"skerry.internal/config"
	"skerry.internal/internal/base/pause"
	"skerry.internal/npu"
	"skerry.internal/npu/tool"
	"skerry.internal/runnerd/internal/device/pidorigin"
)

// NPUHealth says how busy and broken devices are treated.
type NPUHealth struct {
	// Lease devices that processes outside Skerry use.
	AllowSharing bool `yaml:"allow_sharing"`
	// A device with more memory in use is busy. 0 means 10% but at least 5GiB for Ascend, and 5% but at least 1GiB for NVIDIA.
	IdleMemory config.Bytes `yaml:"idle_memory"`
	// Run the vendor's tool before every lease, to find a process that started since the last scan.
	CheckBeforeLease bool `yaml:"check_before_lease"`
	// Run no test program after a failed lease, and so quarantine no device.
	SkipTestProgram bool `yaml:"skip_test_program"`
	// Shell command that resets a broken device while its card is unused. It gets DEVICE, CARD, CHIP and BUS. Empty means no resets.
	ResetCommand string `yaml:"reset_command"`
	// The reset also affects other cards, so all devices of that kind must be unused. Always assumed for Ascend 910, A2 and A3 chips.
	ResetAffectsHost bool `yaml:"reset_affects_host"`
	// How long a device needs after the reset command. At most 4m.
	ResetWait config.Duration `yaml:"reset_wait"`
	// How long the reset command may run before it is killed. 0 means 15m.
	ResetTimeout config.Duration `yaml:"reset_timeout"`
}

const (
	// defaultResetTimeout covers the 360 s that npu-smi announces on A3, and the 360 s that it then waits for the chips to boot.
	defaultResetTimeout = 15 * time.Minute
	maxResetWait        = 4 * time.Minute
)

func (h NPUHealth) validate() error {
	if wait := h.ResetWait.D(); wait < 0 || wait > maxResetWait {
		return &config.FieldError{Field: "npu.health.reset_wait", Problem: "is " + wait.String(), Remedy: "use 0s to 4m"}
	}
	if h.ResetTimeout < 0 {
		return &config.FieldError{Field: "npu.health.reset_timeout", Problem: "is negative", Remedy: "use a duration such as 15m"}
	}
	return nil
}

func (h NPUHealth) resetTimeout() time.Duration {
	return cmp.Or(h.ResetTimeout.D(), defaultResetTimeout)
}

func (h NPUHealth) keeperConfig(shim string, codes npu.FaultTable) npu.HealthConfig {
	cfg := npu.HealthConfig{Share: h.AllowSharing, IdleMemory: int64(h.IdleMemory), CheckBeforeLease: h.CheckBeforeLease,
		SkipExercise: h.SkipTestProgram, ResetHost: h.ResetAffectsHost, Origin: pidorigin.New(shim).Of,
		Codes: codes, ResetLimit: h.resetTimeout() + h.ResetWait.D() + time.Minute}
	if h.ResetCommand != "" {
		stuck := &tool.Stuck{}
		cfg.Reset = func(ctx context.Context, d npu.Device) error { return h.reset(ctx, d, stuck) }
	}
	return cfg
}

// reset leaves the command running if ctx ends first. npu-smi takes the chips' links down
// when it starts, and only restores them at its end.
func (h NPUHealth) reset(ctx context.Context, d npu.Device, stuck *tool.Stuck) error {
	ended := make(chan error, 1)
	go func() { ended <- h.runResetCommand(context.WithoutCancel(ctx), d, stuck) }()
	select {
	case err := <-ended:
		pause.For(ctx, h.ResetWait.D()) // a command that failed may have begun the reset
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (h NPUHealth) runResetCommand(ctx context.Context, d npu.Device, stuck *tool.Stuck) error {
	env := []string{"DEVICE=" + string(d.ID), fmt.Sprint("CARD=", d.Card), fmt.Sprint("CHIP=", d.Chip), "BUS=" + d.Bus}
	out, code, fault := tool.Command{Path: "/bin/sh", Args: []string{"-c", h.ResetCommand}, Env: env, Timeout: h.resetTimeout(), MaxOutput: 1 << 20, Stuck: stuck}.Run(ctx)
	switch {
	case fault != nil:
		return fault
	case code != 0 && strings.Contains(strings.ToLower(out), "[y/n]"):
		return fmt.Errorf("exit status %d after a question; if it got too few answers, start npu.health.reset_command with 'yes |': %.500s", code, strings.TrimSpace(out))
	case code != 0:
		return fmt.Errorf("exit status %d: %.500s", code, strings.TrimSpace(out))
	}
	return nil
}
