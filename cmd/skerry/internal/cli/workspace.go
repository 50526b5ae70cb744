package cli

import (
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func workspaceCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "workspace", Short: "Inspect, restore, replicate, move and delete workspaces", Example: "  skerry workspace history"}
	of := workspaceFlags(c)
	return group(c, workspaceList(a), workspaceHistory(a, of), workspaceDiff(a, of), workspaceRestore(a, of), workspaceRepair(a, of),
		workspaceStorage(a, of), workspacePrune(a, of), workspaceReplicate(a), workspaceReassign(a), workspaceBranches(a), workspaceDelete(a), workspaceDeleteBranch(a))
}

func workspaceList(a *app) *cobra.Command {
	req := &skerryv1.ListWorkspacesRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List the agent's workspaces", Args: cobra.NoArgs,
		Example: "  skerry workspace list --json\n  skerry workspace list --all --runner node17",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			res, err := listWorkspaces(cmd.Context(), c, req)
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(res)
			}
			rows := [][]string{{"ID", "RUNNER", "STATE", "EPOCH", "COMMITS", "HEAD"}}
			if req.All {
				rows[0] = append(rows[0], "AGENT")
			}
			for i, w := range res.Workspaces {
				runner := w.Runner
				if w.Visiting != "" {
					runner += " (visiting " + w.Visiting + ")"
				}
				rows = append(rows, []string{w.Id, runner, w.State, fmt.Sprint(w.Epoch), fmt.Sprint(w.GetHead().GetSeq()), short(w.GetHead().GetDigest())})
				if req.All {
					rows[i+1] = append(rows[i+1], w.Agent)
				}
				rows[i+1] = append(rows[i+1], display.Size(w.GetUsage().GetBytes()), display.OrDash(w.DeletionId))
			}
			rows[0] = append(rows[0], "SIZE", "DELETION")
			return a.table(withProblems(rows, res.Workspaces))
		}),
	}
	c.Flags().BoolVar(&req.All, "all", false, "list all agents' workspaces, as last reported (admin only)")
	c.Flags().StringVar(&req.Runner, "runner", "", "filter by runner")
	c.Flags().StringVar(&req.Agent, "agent", "", "filter by agent")
	c.Flags().BoolVar(&req.LargestFirst, "largest-first", false, "with --all, order by size")
	return c
}

// listWorkspaces gathers all pages.
func listWorkspaces(ctx context.Context, c *client.Client, req *skerryv1.ListWorkspacesRequest) (*skerryv1.ListWorkspacesResponse, error) {
	out := &skerryv1.ListWorkspacesResponse{}
	for {
		res, err := c.Workspaces.ListWorkspaces(ctx, connect.NewRequest(req))
		if err != nil {
			return nil, err
		}
		out.Workspaces, out.Total, out.TotalBytes = append(out.Workspaces, res.Msg.Workspaces...), res.Msg.Total, res.Msg.TotalBytes
		if req.PageToken = res.Msg.NextPageToken; req.PageToken == "" {
			return out, nil
		}
	}
}

func workspaceHistory(a *app, of selector) *cobra.Command {
	req := &skerryv1.HistoryRequest{}
	c := &cobra.Command{
		Use: "history", Short: "List snapshots, newest first, and what made them", Example: "  skerry workspace history --limit 5", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			req.Workspace = of
			return call(cmd, a, c.Workspaces.History, req, func(res *skerryv1.HistoryResponse) error {
				rows := [][]string{{"SEQ", "TIME", "SNAPSHOT", "FILES", "BYTES", "MADE BY"}}
				for _, r := range res.Revisions {
					rows = append(rows, []string{fmt.Sprint(r.Snapshot.Seq), display.Stamp(r.Time), short(r.Snapshot.Digest), fmt.Sprint(r.Snapshot.Files),
						fmt.Sprint(r.Snapshot.Bytes), madeBy(r)})
				}
				return a.page(rows, res.NextPageToken)
			})
		}),
	}
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "maximum number of results (default 50, at most 1000)")
	pageFlag(c, &req.PageToken)
	return c
}

func workspaceDiff(a *app, of selector) *cobra.Command {
	req := &skerryv1.DiffRequest{}
	c := &cobra.Command{
		Use: "diff [FROM [TO]]", Short: "List files that differ between two snapshots",
		Long:    "List files that differ between two snapshots. TO defaults to the latest. Without arguments, list what the latest snapshot changed.",
		Example: "  skerry workspace diff\n  skerry workspace diff sha256:1f0c... sha256:9ab2...", Args: cobra.MaximumNArgs(2),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Workspace = of
			req.From = optional(args, 0)
			req.To = optional(args, 1)
			return call(cmd, a, c.Workspaces.Diff, req, func(res *skerryv1.DiffResponse) error {
				printChanges(a.stdout, res.Changes)
				return nil
			})
		}),
	}
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "maximum number of paths (default 1000, at most 10000)")
	return c
}

func workspaceRestore(a *app, of selector) *cobra.Command {
	req := &skerryv1.RestoreWorkspaceRequest{}
	c := &cobra.Command{
		Use: "restore SNAPSHOT", Short: "Restore the workspace, or one path, from an earlier snapshot",
		Long:    "Restore the workspace, or one path, from an earlier snapshot. Replaced content stays in the history, so you can restore it in turn.",
		Example: "  skerry workspace restore sha256:1f0c...\n  skerry workspace restore sha256:1f0c... --path results/table.csv", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if cmd.Flags().Changed("path") && req.Path == "" {
				return usage(cmd, errors.New("--path is empty; leave it out to restore the whole workspace"))
			}
			req.Workspace, req.Snapshot = of, args[0]
			return call(cmd, a, c.Workspaces.RestoreWorkspace, req, func(res *skerryv1.RestoreWorkspaceResponse) error {
				printChanges(a.stdout, res.Changes)
				return nil
			})
		}),
	}
	c.Flags().StringVar(&req.Path, "path", "", "restore only this file, symlink or directory")
	return c
}

func workspaceRepair(a *app, of selector) *cobra.Command {
	return &cobra.Command{
		Use: "repair", Short: "Retry a failed commit and make the workspace writable again",
		Long:    "Retry a failed commit now, and make the workspace writable again. The runner also retries by itself. An admin can name any workspace with --workspace.",
		Example: "  skerry workspace repair", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Workspaces.RepairWorkspace, &skerryv1.RepairWorkspaceRequest{Workspace: of}, func(res *skerryv1.RepairWorkspaceResponse) error {
				return a.printf("%s is %s\n", res.Workspace.Id, res.Workspace.State)
			})
		}),
	}
}
