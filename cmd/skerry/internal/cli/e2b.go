package cli

import (
	"cmp"
	"log/slog"
	"path/filepath"

	"github.com/spf13/cobra"

	"skerry.internal/internal/adapter/e2b"
	"skerry.internal/internal/base/clientfile"
)

func e2bCommand(a *app) *cobra.Command {
	var file, listen string
	c := &cobra.Command{
		Use: "e2b", Short: "Serve the cluster to programs that use E2B's SDKs", Args: cobra.NoArgs,
		Long: "Serve the cluster to programs that use E2B's SDKs. Their API key is a Skerry token.\n" +
			"The listener needs no token. If it has one, it uses it only to find the sandbox of a signed or public URL.\n" +
			"Variables such as SKERRY_E2B_NETWORK override the file.",
		Example: "  skerry e2b --config e2b.yaml",
		RunE: func(cmd *cobra.Command, _ []string) error {
			log := slog.New(slog.NewTextHandler(a.stderr, nil))
			l, err := a.listenE2B(file, listen, log)
			if err != nil {
				return err
			}
			go l.WarnIfUnreachable(cmd.Context(), log)
			_ = a.report(map[string]string{"url": l.URL}, "export E2B_API_URL=%s E2B_SANDBOX_URL=%[1]s\n", l.URL)
			return l.Serve(cmd.Context())
		},
	}
	c.Flags().StringVar(&file, "config", "", "configuration file, in the format of e2b.yaml")
	c.Flags().StringVar(&listen, "listen", "", "HOST:PORT to listen on (default: that of the file, or 127.0.0.1:7430)")
	c.AddCommand(&cobra.Command{
		Use: "key", Short: "Print your token in the form that older E2B SDKs require", Args: cobra.NoArgs,
		Example: "  skerry e2b key",
		RunE: func(*cobra.Command, []string) error {
			cfg, err := a.loadConfig()
			if err != nil {
				return err
			}
			return a.report(map[string]string{"key": e2b.Key(cfg.Token)}, "%s\n", e2b.Key(cfg.Token))
		},
	})
	return c
}

func (a *app) listenE2B(file, listen string, log *slog.Logger) (*e2b.Listener, error) {
	cfg, err := e2b.Load(file)
	if err != nil {
		return nil, err
	}
	if cfg.Listen = cmp.Or(listen, cfg.Listen); cfg.SecretFile == "" {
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
