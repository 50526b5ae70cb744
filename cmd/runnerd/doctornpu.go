package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"skerry.internal/runnerd"
)

// npuDoctor is doctor --npu.
type npuDoctor struct {
	enabled bool
	options runnerd.NPUDoctorOptions
}

func (n *npuDoctor) register(c *cobra.Command) {
	c.Flags().BoolVar(&n.enabled, "npu", false, "run an acceptance test on this host's accelerators, which must be idle")
	c.Flags().StringVar(&n.options.Image, "image", "", "with --npu: image to test in, from sandbox.images")
	c.Flags().StringVar(&n.options.Python, "python", "", "with --npu: interpreter that has the framework, as the sandbox sees it (default: python3)")
}

func (n *npuDoctor) requested() bool { return *n != npuDoctor{} }

func (n *npuDoctor) run(cmd *cobra.Command, cfg runnerd.Config, asJSON bool) error {
	if !n.enabled {
		return errors.New("--image and --python need --npu")
	}
	var checks []runnerd.NPUCheck
	failed := 0
	err := runnerd.DoctorNPU(cmd.Context(), cfg, n.options, func(c runnerd.NPUCheck) {
		checks = append(checks, c)
		status := "ok"
		if c.Error != "" {
			status = "FAILED"
			failed++
		}
		if !asJSON {
			text := strings.ReplaceAll(strings.TrimSpace(c.Error+"\n"+c.Detail), "\n", "\n         ")
			_, _ = fmt.Fprintf(cmd.OutOrStdout(), "%-6s %s: %s\n", status, c.Name, text)
		}
	})
	if err != nil {
		return err
	}
	if asJSON {
		err = json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"ok": failed == 0, "version": cmd.Root().Version, "checks": checks})
	} else {
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "\nrunnerd %s: %d of %d checks passed.\n", cmd.Root().Version, len(checks)-failed, len(checks))
	}
	if err == nil && failed > 0 {
		err = errors.New("the accelerator acceptance test failed")
	}
	return err
}
