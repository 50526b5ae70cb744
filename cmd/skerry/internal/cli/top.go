package cli

import (
	"os"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/top"
)

func topCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "top", Short: "Watch runners, running executions, chips and transfers", Args: cobra.NoArgs,
		Long: "Watch runners, queued and running executions, accelerator chips and transfers, as far as your token allows.\n" +
			"The view refreshes at most once a second.\n\n" +
			"Keys: tab or 1-4 select a table, arrows or j and k select a row, s and r sort, / filters, enter shows an execution's output,\n" +
			"x cancels it after confirmation, q quits. For input or unfiltered output, use skerry exec attach ID.\n\n" +
			"Without a terminal, with TERM=dumb or with --json, it prints once and exits.",
		Example: "  skerry top\n  skerry top --json | jq '.runners[].name'",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			switch {
			case a.json:
				return top.PrintJSON(cmd.Context(), c, a.stdout)
			case !isTerminal(a.stdin) || !isTerminal(a.stdout) || os.Getenv("TERM") == "dumb":
				return top.Print(cmd.Context(), c, a.stdout, a.stderr)
			}
			return top.Watch(cmd.Context(), c, a.stdin, a.stdout)
		}),
	}
}
