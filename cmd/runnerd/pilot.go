package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"skerry.internal/cmd/internal/setup"
	"skerry.internal/cmd/runnerd/internal/pilot"
	"skerry.internal/cmd/runnerd/internal/pod"
	"skerry.internal/cmd/runnerd/internal/slurmjob"
	"skerry.internal/config"
	"skerry.internal/runnerd"
)

const pilotDaemon = "pilot-daemon"

type pilotOptions struct {
	pilot.Options
	config, scratch, tokenFile string
	labels                     []string
	scheduler                  string
	pod                        pod.Job
}

func pilotCommand() *cobra.Command {
	var o pilotOptions
	c := &cobra.Command{
		Use: "pilot ENDPOINT...", Short: "Run as a pilot inside a Slurm or Kubernetes job", Args: cobra.MinimumNArgs(1), RunE: o.run,
		Long: "Join a cluster with the job's CPUs, memory and devices, and leave before the job ends.\n" +
			"The batch scripts of \"skerry slurm\" and the Jobs of the Helm chart call this command.",
		Example: "  runnerd pilot head --name cpu-pilot-1 --token-file cpu-pilot-1.token --time-limit 4h",
	}
	f := c.Flags()
	f.StringVar(&o.Name, "name", "", "name of the pilot")
	f.StringVar(&o.tokenFile, "token-file", "", "file with the pilot's join token; it is deleted after use")
	f.StringVar(&o.config, "config", "", "YAML file with further settings of the runner")
	f.StringVar(&o.scratch, "scratch", "", "node-local directory, in which $VARIABLES are expanded (default: the first of $SLURM_TMPDIR, $TMPDIR, /tmp and /var/tmp that works)")
	f.StringArrayVar(&o.labels, "label", nil, "KEY=VALUE; can be repeated")
	f.IntVar(&o.Devices, "devices", 0, "number of accelerators that the job requested")
	f.IntVar(&o.Slots, "slots", 0, "overrides slots")
	f.DurationVar(&o.TimeLimit, "time-limit", 0, "the job's time limit, in case the scheduler does not report its end")
	f.DurationVar(&o.Handover, "handover", time.Minute, "time reserved for the handover before the job ends")
	f.StringVar(&o.scheduler, "scheduler", "slurm", "what has started the job: slurm or kubernetes")
	f.IntVar(&o.pod.CPUs, "cpus", 0, "with kubernetes, the pod's CPUs")
	f.Int64Var(&o.pod.Memory, "memory", 0, "with kubernetes, the pod's memory in bytes")
	_ = errors.Join(c.MarkFlagRequired("name"), c.MarkFlagRequired("token-file")) // the flags exist
	return c
}

func (o *pilotOptions) run(cmd *cobra.Command, args []string) (err error) {
	ctx := cmd.Context()
	scheduler, err := o.chosenScheduler()
	if err != nil {
		return err
	}
	job, err := scheduler.Enter(ctx)
	if err != nil {
		return err
	}
	cfg, err := o.load(args)
	if err != nil {
		return err
	}
	scratch, err := job.NewScratch(o.scratch)
	if err != nil {
		return fmt.Errorf("scratch: %w", err)
	}
	defer func() { err = errors.Join(err, scratch.Close(err == nil)) }()
	if cfg, err = o.Confine(ctx, cfg, job, scratch.DataDir()); err != nil {
		return err
	}
	if err := o.join(ctx, job, &cfg); err != nil {
		return err
	}
	file, err := scratch.WriteConfig(cfg)
	if err != nil {
		return err
	}
	return pilot.Supervise(ctx, pilotDaemon, "--scheduler="+o.scheduler, file)
}

func (o *pilotOptions) chosenScheduler() (pilot.Scheduler, error) {
	switch o.scheduler {
	case "slurm":
		return slurmjob.Scheduler{}, nil
	case "kubernetes":
		return o.pod, nil
	}
	return nil, fmt.Errorf("--scheduler: %q is unknown; use slurm or kubernetes", o.scheduler)
}

func (o *pilotOptions) load(endpoints []string) (cfg runnerd.Config, err error) {
	cfg = runnerd.DefaultConfig()
	cfg.Name, cfg.MetricsListen = o.Name, "" // Prometheus reads a pilot through its link
	if o.scheduler == "kubernetes" {
		pod.DiskDefaults(&cfg.Store, o.scratch)
	}
	if err := config.Load(&cfg, config.Source{Path: o.config, EnvPrefix: runnerd.EnvPrefix, Environ: os.Environ()}); err != nil {
		return cfg, err
	}
	o.Labels = map[string]string{}
	for _, label := range o.labels {
		key, value, ok := strings.Cut(label, "=")
		if !ok {
			return cfg, fmt.Errorf("--label: %q is not KEY=VALUE", label)
		}
		o.Labels[key] = value
	}
	if dir := filepath.Dir(o.tokenFile); filepath.IsAbs(dir) && strings.HasPrefix(o.Name, filepath.Base(dir)+"-") { // the pool's directory has other pilots' join tokens
		cfg.Binds.Hide = append(cfg.Binds.Hide, dir)
	}
	cfg.Coordinators, err = setup.Endpoints(endpoints...)
	return cfg, err
}

// pilotDaemonCommand is the child process of runnerd pilot.
func pilotDaemonCommand() *cobra.Command {
	var o pilotOptions
	c := &cobra.Command{
		Use: pilotDaemon + " CONFIG", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, src := runnerd.DefaultConfig(), config.Source{Path: args[0]}
			if err := config.Load(&cfg, src); err != nil {
				return err
			}
			scheduler, err := o.chosenScheduler()
			if err != nil {
				return err
			}
			job := scheduler.Watch(cmd.Context(), cfg.Pilot)
			return serve(context.WithoutCancel(cmd.Context()), cfg, src, role{pilot: true, beside: job.Run, confirm: job.Confirm})
		},
	}
	c.Flags().StringVar(&o.scheduler, "scheduler", "slurm", "as for runnerd pilot")
	return c
}
