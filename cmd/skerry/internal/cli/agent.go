package cli

import (
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func agentCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "agent", Short: "List, fork, configure, stop, archive and purge agents", Example: "  skerry agent list"}
	return group(c, agentList(a), agentProgress(a), agentFork(a), agentDefaults(a), agentCancel(a), agentArchive(a), agentPurge(a))
}

func agentList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List this agent and its descendants, or all agents for an admin", Example: "  skerry agent list --json", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Agents.ListAgents, &skerryv1.ListAgentsRequest{}, func(res *skerryv1.ListAgentsResponse) error {
				rows := [][]string{{"NAME", "PROJECT", "PARENT", "RUNNER", "CREATED", "ARCHIVED"}}
				for _, g := range res.Agents {
					rows = append(rows, []string{g.Name, g.Project, display.OrDash(g.Parent), display.OrDash(g.Runner), display.Stamp(g.Created), display.Stamp(g.Archived)})
				}
				return a.table(rows)
			})
		}),
	}
}

func agentArchive(a *app) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "archive NAME", Short: "Permanently revoke an agent's tokens, cancel its timers and queued work, and empty its inbox (admin only)", Args: cobra.ExactArgs(1),
		Example: "  skerry agent archive alice",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Agents.ArchiveAgent, &skerryv1.ArchiveAgentRequest{Agent: args[0], Force: force}, func(res *skerryv1.ArchiveAgentResponse) error {
				return a.printf("%s archived\n", res.Agent.Name)
			})
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "allow archiving the agent that has the last valid admin token")
	return c
}
