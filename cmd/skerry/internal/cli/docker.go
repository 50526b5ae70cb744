package cli

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"skerry.internal/internal/adapter/docker"
	"skerry.internal/internal/api/origin"
	"skerry.internal/internal/base/clientfile"
	"skerry.internal/internal/base/shellword"
)

func dockerCommand(a *app) *cobra.Command {
	var cfg docker.Config
	w := newWrapper("container", "containers")
	c := &cobra.Command{
		Use: "docker [-- COMMAND...]", Short: "Run a program that expects Docker on the cluster",
		Long: "Serve Docker's API on a Unix socket that only you can open. Containers are instances on the cluster.\n" +
			"With a command, set DOCKER_HOST for it, remove its containers when it ends, and exit with its code.\n" +
			"If it needs a pool, wait for a pilot first.\n" +
			"Without a command, print the variables and keep serving. That listener finds its containers again after a restart.",
		Example: "  skerry docker --runner cpu --network mirror -- inspect eval task.py\n  skerry docker -- docker run --rm debian:12 uname -a\n  skerry docker",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				cfg.Name = cmp.Or(cfg.Name, "default")
			} else {
				cfg.Run = w.run
			}
			l, err := a.listenDocker(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			defer l.Close()
			if len(args) > 0 {
				w.runner, w.network, w.variables, w.cleanUp = cfg.Runner, cfg.Network, l.Variables, l.CleanUp
				return w.wrap(origin.With(cmd.Context(), origin.Origin{Via: origin.Docker}), a, args)
			}
			line := "export"
			for _, name := range slices.Sorted(maps.Keys(l.Variables)) {
				line += " " + name + "=" + shellword.Quote(l.Variables[name])
			}
			_ = a.report(l.Variables, "%s\n", line)
			<-cmd.Context().Done()
			return nil
		},
	}
	flags := c.Flags()
	flags.SetInterspersed(false)
	w.summaryFlag(c)
	hostPortFlag(c, &cfg.HostPorts, "containers")
	flags.BoolVar(&cfg.KeepHostPorts, "keep-host-ports", false, "let containers reach the ports of --host-port even if they are disconnected, or have no outside network")
	flags.StringVar(&cfg.Runner, "runner", "", "runner or pool for the containers (default: each is placed on any runner)")
	flags.StringVar(&cfg.Network, "network", "", "network policy of containers and builds (default: the runner's)")
	flags.StringVar(&cfg.Name, "name", "", "name of the listener, by which a later one finds its containers (default: none with a command, otherwise \"default\")")
	flags.StringVar(&cfg.Chips, "chips", "auto", "who leases a container's chips: container, exec, or auto, which is exec only for --gpus with an idle main process")
	flags.BoolVar(&cfg.IgnorePrivileged, "ignore-privileged", false, "run a --privileged container without the privilege, and warn, instead of refusing it")
	flags.StringVar(&cfg.Binds, "binds", "", "mount, copy, or auto, which copies a bind only if the runner cannot mount it (default: $SKERRY_DOCKER_BINDS, or auto)")
	flags.Uint32Var(&cfg.LeaseNPU, "lease-npu", 0, "let each container lease up to this many devices, with the program skerry-lease")
	flags.DurationVar(&cfg.Lease, "lease", 30*time.Minute, "how long containers run on while the listener is down or cannot reach them")
	return c
}

func (a *app) listenDocker(ctx context.Context, cfg docker.Config) (*docker.Listener, error) {
	if cfg.Lease < time.Second || cfg.Lease > 365*24*time.Hour {
		return nil, errors.New("--lease: give a time between one second and a year, such as 30m")
	}
	file, err := clientfile.ContextPath(a.config.ContextFile)
	if err != nil {
		return nil, err
	}
	if cfg.Client, err = a.loadConfig(); err != nil {
		return nil, err
	}
	cfg.Client.ContextFile, cfg.Binds = file, cmp.Or(cfg.Binds, os.Getenv("SKERRY_DOCKER_BINDS"))
	cfg.Dir, cfg.Version, cfg.Log = filepath.Join(filepath.Dir(file), "docker"), a.Version, slog.New(slog.NewTextHandler(a.stderr, nil))
	return docker.Listen(ctx, cfg)
}
