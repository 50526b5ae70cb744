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
		Long: "Watch runners, the executions that run or wait, accelerator chips with who holds them, and transfers, as far as your token may see them.\n" +
			"Executions are your own. It asks once a second at most.\n\n" +
			"Keys: tab or 1-4 choose a table, arrows or j k a row, s and r sort, / filters all tables, enter follows the output of an execution,\n" +
			"x cancels it after a question, q leaves. What is followed here is text: to type to an execution, or to have its output as it is,\n" +
			"use skerry exec attach ID.\n\n" +
			"Without a terminal, or on one that is dumb, it prints the tables once; --json prints them once as JSON.",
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
