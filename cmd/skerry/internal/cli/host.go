package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"skerry.internal/config"
)

// Host runs the commands that need the daemons' code.
type Host interface {
	// Dev serves a coordinator and a runner until ctx ends.
	Dev(ctx context.Context, o DevOptions) error
	// Doctor reports which sandbox features work, and whether any sandbox does.
	Doctor(ctx context.Context) (report any, usable bool, err error)
}

// DevOptions are the settings of skerry dev.
type DevOptions struct {
	Data, Listen, MetricsListen, ReadyFile string
	RunnerConfig, ContextFile, Version     string
	FakeNPUs                               int
	Log                                    config.Log
	Stderr                                 io.Writer
}

func (a *app) needHost(cmd *cobra.Command, _ []string) error {
	if a.Host == nil {
		return fmt.Errorf("%s needs Linux; run it on a Linux host, and connect to a cluster from here with --endpoint", cmd.CommandPath())
	}
	return nil
}

func devCommand(a *app) *cobra.Command {
	f := DevOptions{Log: config.DefaultLog()}
	c := &cobra.Command{
		Use: "dev", Short: "Run a coordinator and a runner in one process on loopback",
		Long: "The data directory keeps everything: workspaces, snapshots, executions and the tokens. Executions survive a restart.\n" +
			"Variables SKERRY_RUNNERD_<KEY> set the runner's options, such as SKERRY_RUNNERD_LIMITS_MEMORY=2GiB; --runner-config names a\n" +
			"file with them, for what variables can't hold (network policies).",
		Example: "  skerry dev --data ./data --listen 127.0.0.1:7420", Args: cobra.NoArgs,
		PreRunE: a.needHost,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.ContextFile, f.Version, f.Stderr = a.config.ContextFile, a.Version, a.stderr
			return a.Host.Dev(cmd.Context(), f)
		},
	}
	c.Flags().StringVar(&f.Data, "data", defaultData(), "directory for all state")
	c.Flags().StringVar(&f.Listen, "listen", "127.0.0.1:7420", "address to serve, on loopback; port 0 takes any free one")
	c.Flags().StringVar(&f.MetricsListen, "metrics-listen", "127.0.0.1:0", "address of /metrics, /healthz and /readyz")
	c.Flags().StringVar(&f.RunnerConfig, "runner-config", "", "file with the runner's configuration, as runnerd.yaml")
	c.Flags().IntVar(&f.FakeNPUs, "fake-npus", 0, "pretend as many accelerator chips, to try out skerry npu")
	c.Flags().StringVar(&f.ReadyFile, "ready-file", "", "write {endpoint, token, metricsUrl, pid} here when calls are served")
	c.Flags().StringVar(&f.Log.Level, "log-level", f.Log.Level, "debug, info, warn or error")
	c.Flags().StringVar(&f.Log.Format, "log-format", f.Log.Format, "text or json")
	return c
}

// defaultData lies apart from where people work: a workspace within a source
// tree would be found, and what agents wrote there be built and run, by the
// tools that walk that tree.
func defaultData() string {
	if os.Geteuid() == 0 {
		return "/var/lib/skerry/dev"
	}
	if dir := os.Getenv("XDG_DATA_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "skerry", "dev")
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return filepath.Join(os.TempDir(), fmt.Sprintf("skerry-dev-%d", os.Getuid()))
	}
	return filepath.Join(home, ".local", "share", "skerry", "dev")
}

func doctorCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "doctor", Short: "Probe what sandboxes this host gives and tell how to get more", Example: "  skerry doctor --json", Args: cobra.NoArgs,
		PreRunE: a.needHost,
		RunE: func(cmd *cobra.Command, _ []string) error {
			report, usable, err := a.Host.Doctor(cmd.Context())
			if err != nil {
				return err
			}
			if a.json {
				err = a.printJSON(report)
			} else {
				_, err = fmt.Fprint(a.stdout, report)
			}
			if err == nil && !usable {
				err = &exitError{code: exitOwnError}
			}
			return err
		},
	}
}
