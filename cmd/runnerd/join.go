package main

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"skerry.internal/cmd/internal/setup"
	"skerry.internal/internal/base/envproxy"
	"skerry.internal/proto/enroll"
	"skerry.internal/proto/identity"
	"skerry.internal/runnerd"
)

type joinOptions struct {
	name, dataDir string
	join          setup.Join
	service       setup.Service
}

func joinCommand() *cobra.Command {
	var o joinOptions
	c := &cobra.Command{
		Use: "join ENDPOINT...", Short: "Join a cluster and start the runner", Args: cobra.MinimumNArgs(1), RunE: o.run,
		Long: "Exchange a join token for a certificate, write the configuration and start the systemd unit.\n" +
			"Other keys in an existing configuration are kept. The token identifies the cluster's CA, so no CA file is needed.",
		Example: "  sudo runnerd join head --token-file join.token\n  runnerd join head1,head2,head3 --token v1... --config runnerd.yaml --data-dir /scratch/skerry",
	}
	c.Flags().StringVar(&o.name, "name", "", "name of this runner (default: the configured name, or the host name)")
	c.Flags().StringVar(&o.dataDir, "data-dir", "", "sets data_dir")
	o.join.Register(c)
	o.service.Register(c, "runnerd", defaultConfig)
	return c
}

func (o *joinOptions) run(cmd *cobra.Command, args []string) error {
	endpoints, err := setup.Endpoints(args...)
	if err != nil {
		return err
	}
	cfg := runnerd.DefaultConfig()
	if err := setup.Read(o.service.Config, &cfg); err != nil {
		return err
	}
	dataDir, err := filepath.Abs(cmp.Or(o.dataDir, cfg.DataDir))
	if err != nil {
		return err
	}
	keys := setup.Keys{"coordinators": endpoints, "name": cmp.Or(o.name, strings.ToLower(cfg.Name)), "data_dir": dataDir}
	err = setup.Edit(o.service.Config, keys, &cfg, func() error {
		if err := os.MkdirAll(dataDir, 0o711); err != nil {
			return fmt.Errorf("data_dir: %w; run as root, or set --data-dir", err)
		}
		return o.join.Enroll(cmd, dataDir, identity.RoleRunner,
			enroll.Config{Name: cfg.Name, Endpoints: func() []string { return endpoints }, Proxy: joinProxy(cfg.Proxy)})
	})
	if err != nil {
		return err
	}
	cmd.Printf("Joined as runner %s and wrote %s.\n", cfg.Name, o.service.Config)
	return o.service.Start(cmd)
}

// joinProxy interprets the configuration's proxy key.
func joinProxy(setting string) func(*url.URL) (*url.URL, error) {
	switch setting {
	case "":
		return envproxy.ForURL
	case "none":
		return nil
	}
	return func(*url.URL) (*url.URL, error) { return url.Parse(setting) }
}
