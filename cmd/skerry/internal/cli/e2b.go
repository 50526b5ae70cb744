package cli

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"

	"github.com/spf13/cobra"

	"skerry.internal/internal/adapter/e2b"
	"skerry.internal/internal/adapter/reverse"
	"skerry.internal/internal/api/origin"
	"skerry.internal/internal/base/clientfile"
)

func e2bCommand(a *app) *cobra.Command {
	var file, listen, runner, network string
	w := newWrapper("sandbox", "sandboxes")
	var leaseNPU uint32
	var hostPorts reverse.Ports
	c := &cobra.Command{
		Use: "e2b [-- COMMAND...]", Short: "Serve the cluster to programs that use E2B's SDKs",
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() == 0 {
				return nil
			}
			return cobra.NoArgs(cmd, args)
		},
		Long: "Serve the cluster to programs that use E2B's SDKs. Their API key is a Skerry token.\n" +
			"With a command, set the SDKs' variables for it, delete its sandboxes when it ends, and exit with its code.\n" +
			"If it needs a pool, wait for a pilot first.\n" +
			"Without a command, the listener needs no token. If it has one, it uses it only to find the sandbox of a signed or public URL.\n" +
			"Variables such as SKERRY_E2B_NETWORK override the file.",
		Example: "  skerry e2b --runner cpu --network mirror -- python3 evaluate.py\n  skerry e2b --config e2b.yaml",
		RunE: func(cmd *cobra.Command, args []string) error {
			log := slog.New(slog.NewTextHandler(a.stderr, nil))
			cfg, err := e2b.Load(file)
			if err != nil {
				return err
			}
			if len(args) > 0 {
				cfg.Listen, cfg.Run, cfg.HostPorts = "127.0.0.1:0", w.run, hostPorts
			} else if len(hostPorts) > 0 {
				return errors.New("--host-port needs a command, because a listener without one serves other users too; add -- COMMAND")
			}
			cfg.Listen, cfg.Runner, cfg.Network = cmp.Or(listen, cfg.Listen), cmp.Or(runner, cfg.Runner), cmp.Or(network, cfg.Network)
			cfg.LeaseNPU = cmp.Or(leaseNPU, cfg.LeaseNPU)
			l, err := a.listenE2B(cfg, log)
			if err != nil {
				return err
			}
			if len(args) > 0 {
				serving, stop := context.WithCancel(context.WithoutCancel(cmd.Context()))
				defer stop()
				go func() { _ = l.Serve(serving) }() // it retries until CleanUp
				w.runner, w.network, w.variables, w.cleanUp = cfg.Runner, cfg.Network, l.Variables(), l.CleanUp
				return w.wrap(origin.With(cmd.Context(), origin.Origin{Via: origin.E2B}), a, args)
			}
			go l.WarnIfUnreachable(cmd.Context(), log)
			_ = a.report(map[string]string{"url": l.URL}, "export E2B_API_URL=%s E2B_SANDBOX_URL=%[1]s\n", l.URL)
			return l.Serve(cmd.Context())
		},
	}
	w.summaryFlag(c)
	hostPortFlag(c, &hostPorts, "a command's sandboxes")
	c.Flags().StringVar(&file, "config", "", "configuration file, in the format of e2b.yaml")
	c.Flags().StringVar(&listen, "listen", "", "HOST:PORT to listen on (default: a free port with a command, otherwise that of the file, or 127.0.0.1:7430)")
	c.Flags().StringVar(&runner, "runner", "", "runner or pool for the sandboxes (default: that of the file, or any)")
	c.Flags().StringVar(&network, "network", "", "network policy of sandboxes and builds (default: that of the file, or the runner's)")
	c.Flags().Uint32Var(&leaseNPU, "lease-npu", 0, "let each sandbox lease up to this many devices, with the program skerry-lease (default: that of the file)")
	c.AddCommand(e2bKey(a))
	return c
}

func e2bKey(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "key", Short: "Print your token in the form that older E2B SDKs require", Args: cobra.NoArgs,
		Example: "  skerry e2b key",
		RunE: func(*cobra.Command, []string) error {
			cfg, err := a.loadConfig()
			if err != nil {
				return err
			}
			return a.report(map[string]string{"key": e2b.Key(cfg.Token)}, "%s\n", e2b.Key(cfg.Token))
		},
	}
}

func (a *app) listenE2B(cfg e2b.Config, log *slog.Logger) (*e2b.Listener, error) {
	if cfg.Run == "" && cfg.SecretFile == "" {
		context, err := clientfile.ContextPath(a.config.ContextFile)
		if err != nil {
			return nil, err
		}
		cfg.SecretFile = filepath.Join(filepath.Dir(context), "e2b.secret")
	}
	cluster, err := a.loadConfig()
	if err != nil && (cluster.Endpoint == "" || cluster.Token != "") {
		return nil, err
	}
	return e2b.Listen(cfg, cluster, log)
}
