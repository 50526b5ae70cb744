package cli

import (
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func agentCancel(a *app) *cobra.Command {
	req := &skerryv1.CancelWorkRequest{}
	c := &cobra.Command{
		Use: "cancel [NAME]", Short: "Cancel all executions of an agent, a family or a project", Args: cobra.MaximumNArgs(1),
		Example: "  skerry agent cancel alice --descendants\n  skerry agent cancel --project genomics --queued-only",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if (len(args) == 0) == (req.Project == "") {
				return usage(cmd, errors.New("name either an agent or --project"))
			}
			req.Agent = optional(args, 0)
			res, err := c.Work.CancelWork(cmd.Context(), connect.NewRequest(req))
			if err != nil {
				return err
			}
			err = a.report(res.Msg, "%d executions cancelled\n", res.Msg.Cancelled)
			if missed := res.Msg.UnreachableRunners; err == nil && len(missed) > 0 {
				return fmt.Errorf("nothing was cancelled on %s; repeat the command when they are up and upgraded", strings.Join(missed, ", "))
			}
			return err
		}),
	}
	c.Flags().BoolVar(&req.Descendants, "descendants", false, "include the agent's descendants")
	c.Flags().StringVar(&req.Project, "project", "", "cancel for all agents of this project (admin only)")
	c.Flags().BoolVar(&req.QueuedOnly, "queued-only", false, "let running executions continue")
	return c
}
