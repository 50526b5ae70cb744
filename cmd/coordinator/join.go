package main

import (
	"net/url"

	"github.com/spf13/cobra"

	"skerry.internal/cmd/internal/setup"
	"skerry.internal/coordinator"
	"skerry.internal/proto/enroll"
	"skerry.internal/proto/identity"
)

type joinOptions struct {
	hostSetup
	join setup.Join
}

func joinCommand() *cobra.Command {
	var o joinOptions
	cmd := &cobra.Command{
		Use: "join ENDPOINT...", Short: "Add this host to a cluster as another coordinator", Args: cobra.MinimumNArgs(1), RunE: o.run,
		Long: "Exchange a join token for a certificate, write the configuration and start the systemd unit.\n" +
			"The existing coordinators must have cluster.listen set.",
		Example: "  sudo coordinator join head1 --advertise 10.0.0.2 --token-file join.token",
	}
	o.register(cmd, "host:port for Raft traffic (default :7422)")
	o.join.Register(cmd)
	return cmd
}

func (o *joinOptions) run(cmd *cobra.Command, args []string) error {
	endpoints, err := setup.Endpoints(args...)
	if err != nil {
		return err
	}
	keys, err := o.keys(":7422")
	if err != nil {
		return err
	}
	keys["cluster.join"] = endpoints
	err = o.configure(cmd.Context(), keys, func(cfg coordinator.Config) error {
		api, err := url.Parse(cfg.Advertise)
		if err != nil {
			return err
		}
		// The daemon adds its other names to the certificate when it starts.
		return o.join.Enroll(cmd, cfg.DataDir, identity.RoleCoordinator,
			enroll.Config{Name: cfg.Name, Hosts: []string{api.Hostname()}, Endpoints: func() []string { return endpoints }})
	})
	if err != nil {
		return err
	}
	cmd.Printf("Enrolled coordinator %s and wrote %s. Check its membership with: skerry cluster status\n", keys["name"], o.service.Config)
	return o.service.Start(cmd)
}
