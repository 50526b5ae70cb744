package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"skerry.internal/config"
	"skerry.internal/coordinator"
)

const adminTokenTimeout = 30 * time.Second

func adminTokenCommand(environ []string) *cobra.Command {
	var path, dataDir, agent string
	cmd := &cobra.Command{
		Use: "admin-token", Short: "Issue an admin token through the coordinator running on this host", Args: cobra.NoArgs,
		Long: "Issue an admin token through the coordinator running on this host, and print it.\n" +
			"Run it as root or as the coordinator's user: access to the data directory is the only credential.",
		Example: "  sudo coordinator admin-token\n  coordinator admin-token --data-dir ./data/coordinator --agent dev",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if dataDir == "" {
				cfg := coordinator.DefaultConfig()
				if err := config.Load(&cfg, source(cmd.Root(), path, environ)); err != nil {
					return err
				}
				dataDir = cfg.DataDir
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), adminTokenTimeout)
			defer cancel()
			secret, err := coordinator.IssueAdminToken(ctx, dataDir, agent)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), secret)
			return err
		},
	}
	cmd.Flags().StringVar(&path, "config", "", "YAML file that sets data_dir (default "+coordinator.DefaultConfigPath+", when it exists)")
	cmd.Flags().StringVar(&dataDir, "data-dir", "", "data directory of the running coordinator")
	cmd.Flags().StringVar(&agent, "agent", "admin", "agent that the token is for")
	return cmd
}
