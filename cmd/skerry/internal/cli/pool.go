package cli

import (
	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/internal/format/batch"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func poolCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "pool", Short: "Manage pools of runners on Slurm or Kubernetes", Example: "  skerry pool status"}
	return group(c, poolStatus(a, c.Use), poolStop(a, c.Use), poolDelete(a, c.Use))
}

func pools(c *client.Client) skerryv1connect.PoolServiceClient {
	return skerryv1connect.NewPoolServiceClient(c.Connection())
}

func poolStop(a *app, parent string) *cobra.Command {
	return &cobra.Command{
		Use: "stop PILOT", Short: "Make a pilot hand over its data and leave", Example: "  skerry " + parent + " stop npu-pilot-4k7q", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			listed, err := pools(c).ListPools(cmd.Context(), connect.NewRequest(&skerryv1.ListPoolsRequest{}))
			if err != nil {
				return err
			}
			for _, pool := range listed.Msg.Pools {
				for _, p := range pool.Pilots {
					if p.Name != args[0] {
						continue
					}
					req := &skerryv1.EndPilotRequest{Pilot: p.Name, Gone: p.State == skerryv1.PilotPending,
						Reason: &skerryv1.PoolProblem{Reason: batch.Cancelled, Message: "an admin stopped it"}}
					return call(cmd, a, pools(c).EndPilot, req, func(*skerryv1.EndPilotResponse) error {
						if p.Group != "" {
							return a.println(p.Name, "is leaving, with the other pilots of its job")
						}
						return a.println(p.Name, "is leaving")
					})
				}
			}
			return problem.Missing("PILOT", "no pool has a pilot %q; see skerry %s status", args[0], parent)
		}),
	}
}

func poolDelete(a *app, parent string) *cobra.Command {
	return &cobra.Command{
		Use: "delete POOL", Short: "Delete a pool that has no pilots", Example: "  skerry " + parent + " delete npu", Args: cobra.ExactArgs(1),
		Long: "Delete a pool. Commands that only it could serve fail. Remove it from a running provisioner first, which would create it again.",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, pools(c).DeletePool, &skerryv1.DeletePoolRequest{Pool: args[0]}, func(*skerryv1.DeletePoolResponse) error {
				return a.println("deleted pool", args[0])
			})
		}),
	}
}
