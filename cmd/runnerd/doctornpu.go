package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"skerry.internal/runnerd"
)

// shortLeases is the default of --short-leases.
const shortLeases = 200

// npuDoctor is doctor --npu.
type npuDoctor struct {
	enabled bool
	report  string
	options runnerd.NPUDoctorOptions
}

func (n *npuDoctor) register(c *cobra.Command) {
	c.Flags().BoolVar(&n.enabled, "npu", false, "run an acceptance test on this host's accelerators, which must be drained")
	c.Flags().StringVar(&n.options.Image, "image", "", "with --npu: image to test in, from sandbox.images")
	c.Flags().StringVar(&n.options.Python, "python", "", "with --npu: interpreter that has the framework, on the host or in the image (default: python3)")
	c.Flags().IntVar(&n.options.ShortLeases, "short-leases", shortLeases, "with --npu: number of leases of Ascend chips to run back to back; 0 skips this check")
	c.Flags().StringVar(&n.options.Framework, "framework", "", "with --npu: framework that must compute: torch_npu, mindspore or torch (default: any that is installed)")
	c.Flags().StringVar(&n.report, "report", "", "with --npu: also write the report to this file, as JSON")
}

func (n *npuDoctor) requested() bool {
	return *n != npuDoctor{options: runnerd.NPUDoctorOptions{ShortLeases: shortLeases}}
}

// npuReport is what a site sends with a bug report.
type npuReport struct {
	OK bool `json:"ok"`
	// Computed is set if a framework ran in a smoke test.
	Computed bool               `json:"computed"`
	Version  string             `json:"version"`
	Checks   []runnerd.NPUCheck `json:"checks"`
}

func (n *npuDoctor) run(cmd *cobra.Command, cfg runnerd.Config, asJSON bool) error {
	if !n.enabled {
		return errors.New("--image, --python, --framework, --short-leases and --report need --npu")
	}
	text := cmd.OutOrStdout()
	if asJSON {
		text = io.Discard
	}
	report, failed := npuReport{Version: cmd.Root().Version}, 0
	if err := n.save(report); err != nil { // before the tests, which take minutes
		return err
	}
	err := runnerd.DoctorNPU(cmd.Context(), cfg, n.options, func(c runnerd.NPUCheck) {
		report.Checks = append(report.Checks, c)
		report.Computed = report.Computed || c.Error == "" && strings.Contains(c.Detail, `"computed": true`)
		status := "ok"
		if c.Error != "" {
			status = "FAILED"
			failed++
		}
		_, _ = fmt.Fprintf(text, "%-6s %s: %s\n", status, c.Name, strings.ReplaceAll(strings.TrimSpace(c.Error+"\n"+c.Detail), "\n", "\n         "))
	})
	report.OK = failed == 0
	_, _ = fmt.Fprintf(text, "\nrunnerd %s: %d of %d checks passed.\n", report.Version, len(report.Checks)-failed, len(report.Checks))
	if report.OK && !report.Computed {
		_, _ = fmt.Fprintln(text, "No framework ran. To test one, add --python or --image.")
	}
	if err == nil && !report.OK {
		err = errors.New("the accelerator acceptance test failed")
	}
	if asJSON {
		err = errors.Join(err, json.NewEncoder(cmd.OutOrStdout()).Encode(report))
	}
	return errors.Join(err, n.save(report))
}

func (n *npuDoctor) save(report npuReport) error {
	if n.report == "" {
		return nil
	}
	text, err := json.MarshalIndent(report, "", "  ")
	if err == nil {
		err = os.WriteFile(n.report, append(text, '\n'), 0o644)
	}
	if err != nil {
		return fmt.Errorf("--report: %w; name a file that you can write", err)
	}
	return nil
}
