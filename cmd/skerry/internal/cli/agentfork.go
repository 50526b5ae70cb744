package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func agentFork(a *app) *cobra.Command {
	req := &skerryv1.ForkAgentRequest{Workspace: &skerryv1.WorkspaceSelector{}}
	c := &cobra.Command{
		Use: "fork NAME", Short: "Create a child agent from a snapshot and print its token once", Args: cobra.ExactArgs(1),
		Example: "  token=$(skerry agent fork trial-1)\n  skerry agent fork trial-2 --snapshot 3f9a61c2 --runner node17",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Name = args[0]
			return call(cmd, a, c.Forks.ForkAgent, req, func(res *skerryv1.ForkAgentResponse) error {
				if ws := res.GetWorkspace(); ws.GetState() != skerryv1.WorkspaceReady && ws.GetDetail() != "" {
					_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "skerry: workspace %s is not ready yet; the copy continues in the background. %s\n", ws.GetId(), ws.GetDetail())
				}
				return a.println(res.Secret)
			})
		}),
	}
	c.Flags().StringVar(&req.Snapshot, "snapshot", "", "snapshot to start from (default: the latest)")
	c.Flags().StringVar(&req.Runner, "runner", "", "runner of the new workspace (default: that of the source)")
	c.Flags().StringVar(&req.Workspace.Id, "workspace", "", "ID of the workspace to copy (default: the agent's current one)")
	return c
}
