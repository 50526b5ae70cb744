package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func outputCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "output", Short: "Read stored results of agents' tools", Example: "  skerry output read out_..."}
	c.AddCommand(outputRead(a))
	return group(c)
}

func outputRead(a *app) *cobra.Command {
	req := &skerryv1.ReadOutputRequest{}
	var char uint64
	var around uint32
	c := &cobra.Command{
		Use: "read REF", Short: "Print a part of a stored result, at most 40 KiB", Args: cobra.ExactArgs(1),
		Example: "  skerry output read out_... --offset 100 --limit 50\n  skerry output read out_... --query error",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Ref = args[0]
			if cmd.Flags().Changed("char-offset") {
				req.CharOffset = &char
			}
			if cmd.Flags().Changed("context") {
				req.ContextChars = &around
			}
			return call(cmd, a, c.Outputs.ReadOutput, req, func(res *skerryv1.ReadOutputResponse) (err error) {
				if _, err := fmt.Fprint(a.stdout, res.Text); err != nil {
					return err
				}
				for _, m := range res.Matches {
					if _, err := fmt.Fprintf(a.stdout, "%d:%s\n", m.Line, display.OneLine(m.Text)); err != nil {
						return err
					}
				}
				switch {
				case res.NextOffset > 0:
					_, err = fmt.Fprintf(a.stderr, "more: --offset %d\n", res.NextOffset)
				case res.NextCharOffset > 0:
					_, err = fmt.Fprintf(a.stderr, "more: --char-offset %d\n", res.NextCharOffset)
				case res.TotalMatches > uint64(len(res.Matches)):
					_, err = fmt.Fprintf(a.stderr, "%d of %d matches shown\n", len(res.Matches), res.TotalMatches)
				}
				return err
			})
		}),
	}
	c.Flags().Uint64Var(&req.Offset, "offset", 0, "first line, from 1")
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "at most this many lines (at most 2000)")
	c.Flags().Uint64Var(&char, "char-offset", 0, "first character, from 0, instead of lines")
	c.Flags().Uint32Var(&req.CharLimit, "char-limit", 0, "at most this many characters (at most 40960)")
	c.Flags().StringVar(&req.Query, "query", "", "show what is around this text instead")
	c.Flags().Uint32Var(&around, "context", 200, "with --query: characters shown on each side of it (at most 2000)")
	c.Flags().Uint32Var(&req.MaxMatches, "matches", 0, "with --query: at most this many (default 20, at most 100)")
	c.Flags().BoolVar(&req.CaseSensitive, "case-sensitive", false, "with --query: upper and lower case differ")
	return c
}
