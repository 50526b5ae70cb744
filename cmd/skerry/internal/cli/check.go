package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/cmd/skerry/internal/sitecheck"
)

func checkCommand(a *app) *cobra.Command {
	var o sitecheck.Options
	var path string
	var devices uint32
	c := &cobra.Command{
		Use: "check [RUNNER|POOL...]", Short: "Test the installed cluster with real work (admin only)",
		Long: "Test isolation, limits, an environment, a transfer, an instance, a bind, devices and a gang on each pool and on one runner of each kind.\n" +
			"It needs no internet and no image, and deletes what it creates. A pool without a pilot submits a job.\n" +
			"The exit code is 1 if a check failed, and 2 if one could not run.",
		Example: "  skerry check\n  skerry check --report report.json --wait 1h npu",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
			if o.Targets = args; o.Wait < time.Second {
				return errors.New("--wait: must be at least 1s")
			}
			if cmd.Flags().Changed("devices") {
				o.Devices = &devices
			}
			if o.BindDir != "" {
				if o.BindDir, err = filepath.Abs(o.BindDir); err != nil {
					return err
				}
			}
			return runCheck(cmd, a, c, o, path)
		}),
	}
	c.Flags().BoolVar(&o.All, "all", false, "check every runner, instead of one of each kind")
	c.Flags().DurationVar(&o.Wait, "wait", 10*time.Minute, "how long to wait for a pilot, a slot or devices")
	c.Flags().Uint32Var(&devices, "devices", 0, "lease at most this many devices per node; 0 skips them (default: all)")
	c.Flags().StringVar(&o.Environment, "env", "", "shared environment with a framework, for the devices' smoke test (default: the host's python3)")
	c.Flags().StringVar(&o.Project, "project", "", "project to work in (default: a pool's first project, or default)")
	c.Flags().StringVar(&o.Network, "network", "", "network policy of the gang (default: the first with the host's network)")
	c.Flags().StringVar(&o.BindDir, "bind-dir", "", "directory in which binds must be mountable (default: try your home)")
	c.Flags().StringVar(&path, "report", "", "also write a redacted report to this file, as JSON")
	return c
}

func runCheck(cmd *cobra.Command, a *app, c *client.Client, o sitecheck.Options, path string) error {
	// A wrong path fails now, and an earlier report does not outlast a run that is killed.
	if err := saveCheckReport(path, &sitecheck.Report{Status: sitecheck.NotRun, Version: a.Version}); err != nil {
		return err
	}
	o.Progress = func(target, text string) {
		if isTerminal(a.stderr) {
			_, _ = fmt.Fprintf(a.stderr, "skerry: %s\n", display.OneLine(target+": "+text))
		}
	}
	ctx, stop := cmd.Context(), func() {}
	if !signal.Ignored(syscall.SIGHUP) { // as it is under nohup
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
	}
	defer stop()
	report, err := sitecheck.Run(ctx, c, o)
	if err != nil {
		return err
	}
	report.Version = a.Version
	cfg, _ := client.LoadConfig(a.config) // it has been loaded before
	unsaved := saveCheckReport(path, report.Redacted(strings.Split(cfg.Endpoint, ",")...))
	if err := cmp.Or(a.report(report, "%s", checkText(report)), unsaved); err != nil {
		return err
	}
	switch report.Status {
	case sitecheck.Passed:
		return nil
	case sitecheck.Failed:
		return &exitError{code: 1}
	}
	return &exitError{code: 2}
}

func saveCheckReport(path string, report *sitecheck.Report) error {
	if path == "" {
		return nil
	}
	text, err := json.MarshalIndent(report, "", "  ")
	if err == nil {
		err = os.WriteFile(path, append(text, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("--report: %w; name a file that you can write", err)
	}
	return nil
}

func checkText(r *sitecheck.Report) string {
	var b strings.Builder
	for _, t := range r.Targets {
		title := t.Kind + " " + t.Name
		if t.Similar > 0 {
			title += fmt.Sprintf(" (1 of %d of its kind)", t.Similar+1)
		}
		fmt.Fprintln(&b, display.OneLine(strings.TrimSuffix(title+": "+t.Host, ": ")))
		var last sitecheck.Result
		for _, result := range t.Results {
			writeCheckResult(&b, result, result.Detail == last.Detail)
			last = result
		}
		fmt.Fprintln(&b)
	}
	writeCheckResult(&b, r.Cleanup, false)
	fmt.Fprintf(&b, "\n%d passed, %d failed, %d not run, %d skipped in %.0f s.\n",
		r.Count(sitecheck.Passed), r.Count(sitecheck.Failed), r.Count(sitecheck.NotRun), r.Count(sitecheck.Skipped), r.Seconds)
	return b.String()
}

func writeCheckResult(w io.Writer, r sitecheck.Result, repeated bool) {
	status, text := string(r.Status), r.Detail
	if r.Status == sitecheck.Failed || r.Status == sitecheck.NotRun {
		status = strings.ToUpper(status)
	}
	if r.Remedy != "" && !repeated {
		text += "\nremedy: " + r.Remedy
	}
	for line := range strings.SplitSeq(text, "\n") {
		fmt.Fprintf(w, "  %-8s %-12s %s\n", status, r.Check, display.OneLine(line))
		status, r.Check = "", ""
	}
}
