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
	c := &cobra.Command{Use: "volume", Short: "List the host directories that commands can mount, and manage named volumes", Example: "  skerry volume list"}
	return group(c, volumeList(a), volumeDelete(a))
}

func volumeList(a *app) *cobra.Command {
	req := &skerryv1.ListVolumesRequest{}
	var named bool
	c := &cobra.Command{
		Use: "list", Short: "List this agent's volumes, or all volumes for an admin", Example: "  skerry volume list --runner node17", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if named {
				return listNamedVolumes(cmd, a, c)
			}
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
	c.Flags().BoolVar(&named, "named", false, "list this agent's named volumes instead")
	c.MarkFlagsMutuallyExclusive("named", "runner")
	return c
}

func listNamedVolumes(cmd *cobra.Command, a *app, c *client.Client) error {
	return call(cmd, a, c.NamedVolumes.ListNamedVolumes, &skerryv1.ListNamedVolumesRequest{}, func(res *skerryv1.ListNamedVolumesResponse) error {
		defer a.warnUnreachable(res.UnreachableRunners)
		rows := [][]string{{"NAME", "RUNNER", "SIZE", "INSTANCES"}}
		for _, v := range res.Volumes {
			rows = append(rows, []string{v.Name, v.Runner, display.Size(v.SizeBytes), display.OrDash(strings.Join(v.Instances, ","))})
		}
		return a.table(rows)
	})
}

func volumeDelete(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "Delete a named volume and its files", Example: "  skerry volume delete pgdata", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.NamedVolumes.DeleteNamedVolume, &skerryv1.DeleteNamedVolumeRequest{Name: args[0]}, func(*skerryv1.DeleteNamedVolumeResponse) error {
				return a.printf("deleted %s\n", args[0])
			})
		}),
	}
}
