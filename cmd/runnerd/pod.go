package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"skerry.internal/cmd/runnerd/internal/pilot"
	"skerry.internal/cmd/runnerd/internal/pod"
	"skerry.internal/config"
	"skerry.internal/internal/base/clusterid"
	"skerry.internal/internal/format/textfile"
	"skerry.internal/proto/enroll"
	"skerry.internal/proto/identity"
	"skerry.internal/runnerd"
)

const (
	podDaemon = "pod-daemon"
	// stopGrace limits the grace of cancelled commands. The chart's pods get as long again to commit their files.
	stopGrace = time.Minute
)

type podOptions struct {
	config, tokenFile string
	devices, cpus     int
	drain             time.Duration
}

func podCommand() *cobra.Command {
	var o podOptions
	c := &cobra.Command{
		Use: "pod", Short: "Run as the main process of a Kubernetes pod", Args: cobra.NoArgs, RunE: o.run,
		Long: "Join the cluster unless the runner has a certificate, offer only the pod's devices, and drain at SIGTERM.\n" +
			"The Helm chart calls this command.",
		Example: "  runnerd pod --token-file /run/skerry/join/token --devices 8 --drain 10m",
	}
	f := c.Flags()
	f.StringVar(&o.config, "config", defaultConfig, "YAML configuration file; SKERRY_RUNNERD_<KEY> variables override it")
	f.StringVar(&o.tokenFile, "token-file", "", "file with a join token")
	f.IntVar(&o.devices, "devices", 0, "number of accelerators that the pod requested")
	f.IntVar(&o.cpus, "cpus", 0, "the pod's CPUs, unless resources.cpus is set")
	f.DurationVar(&o.drain, "drain", 0, "how long running work may continue after SIGTERM")
	_ = c.MarkFlagRequired("token-file") // the flag exists
	return c
}

func loadConfig(cfg *runnerd.Config, path string) (config.Source, error) {
	src := config.Source{Path: path, EnvPrefix: runnerd.EnvPrefix, Environ: os.Environ()}
	return src.Again(), config.Load(cfg, src)
}

func (o *podOptions) run(cmd *cobra.Command, _ []string) error {
	ctx := cmd.Context()
	if err := pod.Require(); err != nil {
		return err
	}
	cfg := runnerd.DefaultConfig()
	if _, err := loadConfig(&cfg, o.config); err != nil {
		return err
	}
	log := cfg.Log.New(os.Stderr)
	if !cfg.StorageOnly {
		pod.Prepare(log)
	}
	if err := os.MkdirAll(cfg.DataDir, 0o711); err != nil {
		return fmt.Errorf("data_dir: %w", err)
	}
	if err := o.confine(ctx, cfg); err != nil {
		return err
	}
	if err := o.join(ctx, cfg, log); err != nil {
		return fmt.Errorf("join the cluster: %w; see docs/operate/kubernetes.md#a-volume-is-lost", err)
	}
	return pilot.Supervise(ctx, podDaemon, o.config, o.drain.String())
}

// confine passes the pod's allocation on in variables, so that a reload keeps it.
func (o *podOptions) confine(ctx context.Context, cfg runnerd.Config) error {
	own, err := cfg.NPU.ForJob(ctx, cfg.DataDir, o.devices)
	if err != nil {
		return fmt.Errorf("devices: %w", err)
	}
	withDisk := runnerd.DefaultConfig()
	if !cfg.StorageOnly { // a guess at the kubelet's threshold must not refuse a handover
		pod.DiskDefaults(&withDisk.Store, cfg.DataDir)
	}
	if _, err := loadConfig(&withDisk, o.config); err != nil {
		return err
	}
	for key, value := range map[string]string{
		"STORE_MIN_FREE_PERCENT": fmt.Sprint(withDisk.Store.MinFreePercent),
		"NPU_DRIVERS":            strings.Join(own.Drivers, ","),
		"NPU_ONLY":               strings.Join(own.Only, ","),
		"RESOURCES_CPUS":         fmt.Sprint(cmp.Or(cfg.Resources.CPUs, float64(o.cpus))),
	} {
		if err := os.Setenv(runnerd.EnvPrefix+key, value); err != nil {
			return err
		}
	}
	return nil
}

// join does not leave the token to the daemon. The file always has a valid one, with which a denied runner would return.
func (o *podOptions) join(ctx context.Context, cfg runnerd.Config, log *slog.Logger) error {
	id, err := identity.Open(filepath.Join(cfg.DataDir, "tls"))
	if err != nil || id.Ready() && time.Now().Before(id.NotAfter()) {
		return err
	}
	token, err := textfile.Token(o.tokenFile)
	if err != nil {
		return err
	}
	err = enroll.Join(ctx, id, token, enroll.Config{Name: cfg.Name, Endpoints: func() []string { return cfg.Coordinators }, Proxy: joinProxy(cfg.Proxy), Logger: log})
	if errors.As(err, new(*clusterid.MismatchError)) {
		return nil // the daemon reports it, and the remedy needs a pod that runs
	}
	return err
}

// podDaemonCommand is the child process of runnerd pod.
func podDaemonCommand() *cobra.Command {
	return &cobra.Command{
		Use: podDaemon + " CONFIG DRAIN", Hidden: true, Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg := runnerd.DefaultConfig()
			src, err := loadConfig(&cfg, args[0])
			if err != nil {
				return err
			}
			wait, err := time.ParseDuration(args[1])
			if err != nil {
				return err
			}
			return serveAndDrain(cmd.Context(), cfg, src, wait, stopGrace)
		},
	}
}

// serveAndDrain runs the daemon until it has drained after the end of ctx. See Daemon.Drain for wait and grace.
func serveAndDrain(ctx context.Context, cfg runnerd.Config, src config.Source, wait, grace time.Duration) error {
	serving, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	return serve(serving, cfg, src, role{beside: func(running context.Context, d *runnerd.Daemon) error {
		select {
		case <-ctx.Done():
			d.Drain(running, wait, grace)
			stop()
		case <-running.Done():
		}
		return nil
	}})
}
