package cli

import (
	"github.com/spf13/cobra"

	"skerry.internal/client"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func fileAppend(a *app, workspace selector) *cobra.Command {
	req := &skerryv1.WriteFileRequest{IfExists: "append"}
	c := &cobra.Command{
		Use: "append PATH TEXT", Short: "Append text and a newline, in the file's encoding and line endings", Example: "  skerry file append samples.csv 's7,0.42'", Args: cobra.ExactArgs(2),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Workspace, req.Path, req.Content = workspace, args[0], &skerryv1.WriteFileRequest_Text{Text: args[1] + "\n"}
			return call(cmd, a, c.Files.WriteFile, req, func(res *skerryv1.WriteFileResponse) error {
				return a.printf("%d bytes appended\n", res.BytesWritten)
			})
		}),
	}
	c.Flags().StringVar(&req.Encoding, "encoding", "", "encoding of the file (default: detected)")
	concurrentFlag(c, &req.Concurrent)
	return c
}
