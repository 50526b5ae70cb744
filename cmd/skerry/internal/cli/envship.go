package cli

import (
	"github.com/spf13/cobra"

	"skerry.internal/client"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func envShip(a *app) *cobra.Command {
	req := &skerryv1.ShipEnvironmentRequest{}
	var f changeFlags
	c := &cobra.Command{
		Use: "ship ENV --to RUNNER", Short: "Copy an environment to another runner", Args: cobra.ExactArgs(1),
		Long:    "Copy an environment to another runner, which needs no access to package sources. Shipping it again adds a revision to the copy.",
		Example: "  skerry env ship science --to gpu2",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.EnvironmentId, req.IdempotencyKey, req.WaitMs = args[0], f.key, f.firstWait()
			return change(cmd.Context(), a, c, f, c.Environments.ShipEnvironment, req)
		}),
	}
	f.registerWait(c.Flags())
	c.Flags().StringVar(&req.Runner, "to", "", "destination runner")
	c.Flags().StringVar(&req.RevisionId, "revision", "", "revision to copy (default: the head)")
	c.Flags().StringVar(&req.Name, "name", "", "name of a new copy (default: the same name)")
	_ = c.MarkFlagRequired("to")
	return c
}
