package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func agentProgress(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "progress", Short: "Show the plans and evolve runs of your project", Example: "  skerry agent progress", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			api := skerryv1connect.NewProgressServiceClient(c.Connection())
			return call(cmd, a, api.GetProgress, &skerryv1.GetProgressRequest{}, func(res *skerryv1.GetProgressResponse) error {
				rows := [][]string{{"AGENT", "WORK", "STATUS", "DETAIL"}}
				for _, p := range res.Plans {
					for i, s := range p.Plan {
						rows = append(rows, []string{p.Agent, fmt.Sprintf("step %d", i+1), s.Status, s.Step})
					}
				}
				for _, r := range res.EvolveRuns {
					rows = append(rows, []string{r.Agent, r.Id, r.Status,
						fmt.Sprintf("score %.3f from %.3f after %d candidates: %s", r.BestScore, r.BaselineScore, r.Candidates, r.Statement)})
				}
				if res.Truncated {
					fmt.Fprintln(a.stderr, "older plans and runs are not shown")
				}
				return a.table(rows)
			})
		}),
	}
}
