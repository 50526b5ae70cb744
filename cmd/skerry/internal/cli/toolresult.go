package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func outputCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "output", Short: "Read stored results of MCP tool calls", Example: "  skerry output read out_..."}
	return group(c, outputRead(a))
}

func outputRead(a *app) *cobra.Command {
	req := &skerryv1.ReadOutputRequest{}
	var char uint64
	var around uint32
	c := &cobra.Command{
		Use: "read REF", Short: "Print up to 40 KiB of a stored result", Args: cobra.ExactArgs(1),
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
				if res.DroppedBytes > 0 {
					_, _ = fmt.Fprintf(a.stderr, "log retention dropped %d bytes, which cannot be read or searched\n", res.DroppedBytes)
				}
				if res.Advice != "" {
					_, _ = fmt.Fprintln(a.stderr, display.OneLine(res.Advice))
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
	c.Flags().Uint64Var(&req.Offset, "offset", 0, "first line to print, counting from 1")
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "maximum number of lines (at most 2000)")
	c.Flags().Uint64Var(&char, "char-offset", 0, "read by characters instead of lines, starting here (counting from 0)")
	c.Flags().Uint32Var(&req.CharLimit, "char-limit", 0, "maximum number of characters (at most 40960)")
	c.Flags().StringVar(&req.Query, "query", "", "search for this text")
	c.Flags().Uint32Var(&around, "context", 200, "with --query, characters to show on each side of a match (at most 2000)")
	c.Flags().Uint32Var(&req.MaxMatches, "matches", 0, "with --query, maximum number of matches (default 20, at most 100)")
	c.Flags().BoolVar(&req.CaseSensitive, "case-sensitive", false, "with --query, match case")
	return c
}
