package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func volumeCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "volume", Short: "List the host directories that commands can mount", Example: "  skerry volume list"}
	return group(c, volumeList(a))
}

func volumeList(a *app) *cobra.Command {
	req := &skerryv1.ListVolumesRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List this agent's volumes, or all volumes for an admin", Example: "  skerry volume list --runner node17", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Volumes.ListVolumes, req, func(res *skerryv1.ListVolumesResponse) error {
				if down := res.UnreachableRunners; len(down) > 0 {
					_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "skerry: unreachable runners are not listed: %s\n", strings.Join(down, ", "))
				}
				rows := [][]string{{"NAME", "RUNNER", "PATH", "ACCESS", "DESCRIPTION"}}
				for _, v := range res.Volumes {
					access := "read-only"
					if v.Writable {
						access = "writable"
					}
					rows = append(rows, []string{v.Name, v.Runner, "/data/" + v.Name, access, display.OrDash(v.Description)})
				}
				return a.table(rows)
			})
		}),
	}
	c.Flags().StringVar(&req.Runner, "runner", "", "list only this runner's volumes")
	return c
}
