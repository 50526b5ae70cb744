package cli

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func transferCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "transfer", Short: "Copy files between workspaces, from committed snapshots",
		Example: "  skerry transfer workspaces\n  skerry transfer start ws_01...:results ws_01... --wait"}
	return group(c, transferStart(a), transferList(a), transferStatus(a), transferCancel(a), transferWorkspaces(a))
}

func transferStart(a *app) *cobra.Command {
	req := &skerryv1.StartTransferRequest{}
	var overwrite, wait bool
	c := &cobra.Command{
		Use: "start SOURCE_WS:PATH... TARGET_WS[:PATH]", Short: "Start a transfer",
		Long: "Copy files, symlinks or directories to another workspace. By default each keeps its path. A target PATH is the new path\n" +
			"of a single source, or the directory for several. Write a source path as OLD=NEW to rename it individually.",
		Example: "  skerry transfer start ws_01a...:data ws_01b...\n  skerry transfer start ws_01a...:a.csv ws_01a...:b.csv ws_01b...:inputs\n  skerry transfer start ws_01a...:old.csv=new.csv ws_01b... --overwrite --wait",
		Args:    cobra.MinimumNArgs(2),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if err := mapPaths(req, args); err != nil {
				return usage(cmd, err)
			}
			if overwrite {
				req.Conflict = skerryv1.ConflictOverwrite
			}
			res, err := startWork(cmd.Context(), a, "transfer", "transfer list", c.Transfers.StartTransfer, req)
			if err != nil {
				return err
			}
			if wait {
				return awaitTransfer(cmd.Context(), a, c, res.Msg.Transfer.Id)
			}
			return a.report(res.Msg, "%s\n", res.Msg.Transfer.Id)
		}),
	}
	f := c.Flags()
	f.BoolVar(&overwrite, "overwrite", false, "replace destination files that differ (default: they fail)")
	f.BoolVar(&wait, "wait", false, "wait for the transfer; the exit code is 0 only if all files were copied")
	f.StringVar(&req.SourceSnapshot, "snapshot", "", "copy from this snapshot of the source's history (default: the latest)")
	f.StringVar(&req.SourceBranch, "branch", "", "copy from this branch of the source workspace")
	f.StringVar(&req.IdempotencyKey, "key", "", "idempotency key; start at most one transfer for it")
	return c
}

// mapPaths reads SOURCE:PATH... TARGET[:PATH].
func mapPaths(req *skerryv1.StartTransferRequest, args []string) error {
	last := len(args) - 1
	target, below, hasPath := strings.Cut(args[last], ":")
	req.Target = target
	for _, arg := range args[:last] {
		source, paths, ok := strings.Cut(arg, ":")
		switch {
		case !ok || source == "":
			return fmt.Errorf("%q is not WORKSPACE:PATH", arg)
		case req.Source != "" && req.Source != source:
			return errors.New("all paths must be in one source workspace")
		}
		req.Source = source
		from, to, both := strings.Cut(paths, "=")
		switch {
		case both:
		case !hasPath:
			to = from
		case last == 1:
			to = below
		default:
			to = path.Join(below, copyName(from))
		}
		req.Mappings = append(req.Mappings, &skerryv1.TransferMapping{Source: from, Target: to})
	}
	return nil
}

// awaitTransfer waits for the end and shows it; what did not arrive fails the command.
func awaitTransfer(ctx context.Context, a *app, c *client.Client, id string) error {
	a.waitsForTransfer(id)
	shown, wait := a.progress(id, 0), uint32(20_000)
	if shown != nil {
		wait = 1000
	}
	defer shown.clear()
	for {
		res, err := longWait(ctx, time.Time{}, c.Transfers.GetTransfer, &skerryv1.GetTransferRequest{TransferId: id, WaitMs: wait, FileLimit: 1})
		if err != nil {
			return err
		}
		if t := res.Msg.Transfer; !skerryv1.TransferEnded(t.State) {
			shown.at(t.BytesCompleted, t.Bytes)
			continue
		}
		shown.clear()
		if err := showTransfer(ctx, a, c, id, skerryv1.StateFailed); err != nil {
			return err
		}
		if res.Msg.Transfer.State != skerryv1.StateCompleted {
			return &exitError{code: 1}
		}
		return nil
	}
}

// showTransfer prints a transfer and those of its files that have an outcome, "" for all.
func showTransfer(ctx context.Context, a *app, c *client.Client, id, state string) error {
	res, err := c.Transfers.GetTransfer(ctx, connect.NewRequest(&skerryv1.GetTransferRequest{TransferId: id, FileState: state, FileLimit: 1000}))
	if err != nil {
		return err
	}
	if a.json {
		return a.printJSON(res.Msg)
	}
	t := res.Msg.Transfer
	if err := a.table([][]string{{"ID", "STATE", "COMPLETED", "FAILED", "CANCELLED", "UNKNOWN", "PENDING", "BYTES", "ROUTE"}, {t.Id, t.State,
		fmt.Sprint(t.GetCounts().GetCompleted()), fmt.Sprint(t.GetCounts().GetFailed()), fmt.Sprint(t.GetCounts().GetCancelled()), fmt.Sprint(t.GetCounts().GetUnknown()),
		fmt.Sprint(t.GetCounts().GetPending() + t.GetCounts().GetCopying()), fmt.Sprintf("%d/%d", t.BytesCompleted, t.Bytes), display.OrDash(t.Route)}}); err != nil {
		return err
	}
	if p := t.GetProblem(); p != nil {
		_, _ = fmt.Fprintf(a.stdout, "%s: %s\n", p.Reason, display.OneLine(display.WithUnits(p.Message)))
	}
	if len(res.Msg.Files) > 0 {
		if err := a.table(fileRows(res.Msg)); err != nil {
			return err
		}
	}
	switch {
	case res.Msg.NextPageToken != "":
		_, err = fmt.Fprintf(a.stderr, "more files: skerry transfer status %s --page %s\n", id, res.Msg.NextPageToken)
	case res.Msg.FilesUnavailable != "":
		_, err = fmt.Fprintln(a.stderr, "no files are listed: "+display.OneLine(res.Msg.FilesUnavailable))
	}
	return err
}

func transferList(a *app) *cobra.Command {
	req := &skerryv1.ListTransfersRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List transfers, newest first", Example: "  skerry transfer list --state running", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Transfers.ListTransfers, req, func(res *skerryv1.ListTransfersResponse) error {
				rows := [][]string{{"ID", "STATE", "FROM", "TO", "COMPLETED", "FAILED", "CREATED", "AGENT"}}
				for _, t := range res.Transfers {
					rows = append(rows, []string{t.Id, t.State, t.GetSource().GetRunner(), t.GetTarget().GetRunner(), fmt.Sprint(t.GetCounts().GetCompleted()),
						fmt.Sprint(t.GetCounts().GetFailed()), display.Stamp(t.Created), t.Agent})
				}
				return a.page(rows, res.NextPageToken)
			})
		}),
	}
	c.Flags().StringVar(&req.State, "state", "", "filter by state")
	c.Flags().BoolVar(&req.Everybody, "everybody", false, "list the transfers of all agents (admin only)")
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "maximum number of results (default 50, at most 200)")
	pageFlag(c, &req.PageToken)
	choices(c, "state", skerryv1.StateQueued, skerryv1.StateRunning, skerryv1.StateCompleted, skerryv1.StatePartial, skerryv1.StateFailed, skerryv1.StateCancelled, skerryv1.StateUnknown)
	return c
}

func transferStatus(a *app) *cobra.Command {
	req := &skerryv1.GetTransferRequest{}
	var wait time.Duration
	c := &cobra.Command{
		Use: "status ID", Short: "Show a transfer and the outcome of each file", Example: "  skerry transfer status tr_01... --files failed", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.TransferId, req.WaitMs = args[0], uint32(wait.Milliseconds())
			if req.WaitMs > 0 {
				a.waitsForTransfer(args[0])
			}
			if req.WaitMs > 0 || req.PageToken != "" || req.FileLimit > 0 {
				res, err := c.Transfers.GetTransfer(cmd.Context(), connect.NewRequest(req))
				if err != nil {
					return err
				}
				if a.json {
					return a.printJSON(res.Msg)
				}
				if req.PageToken != "" {
					return a.page(fileRows(res.Msg), res.Msg.NextPageToken)
				}
			}
			return showTransfer(cmd.Context(), a, c, args[0], req.FileState)
		}),
	}
	c.Flags().StringVar(&req.FileState, "files", "", "filter files by outcome")
	pageFlag(c, &req.PageToken)
	c.Flags().Uint32Var(&req.FileLimit, "limit", 0, "files per page (at most 1000)")
	c.Flags().DurationVar(&wait, "wait", 0, "maximum time to wait for it to finish, at most 30s")
	choices(c, "files", skerryv1.FilePending, skerryv1.FileCopying, skerryv1.StateCompleted, skerryv1.StateFailed, skerryv1.StateCancelled, skerryv1.StateUnknown)
	return c
}

func fileRows(res *skerryv1.GetTransferResponse) [][]string {
	rows := [][]string{{"PATH", "STATE", "WHY"}}
	for _, f := range res.Files {
		rows = append(rows, []string{f.Path, f.State, display.OrDash(display.WithUnits(f.GetProblem().GetMessage()))})
	}
	return rows
}

func transferCancel(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "cancel ID", Short: "Cancel a transfer. Files already committed remain", Example: "  skerry transfer cancel tr_01...", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Transfers.CancelTransfer, &skerryv1.CancelTransferRequest{TransferId: args[0]}, func(res *skerryv1.CancelTransferResponse) error {
				return a.printf("%s is %s\n", res.Transfer.Id, res.Transfer.State)
			})
		}),
	}
}

func transferWorkspaces(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "workspaces", Short: "List the workspaces that you can transfer between", Example: "  skerry transfer workspaces", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Transfers.ListTransferWorkspaces, &skerryv1.ListTransferWorkspacesRequest{}, func(res *skerryv1.ListTransferWorkspacesResponse) error {
				rows := [][]string{{"ID", "AGENT", "RUNNER", "RUNNER IS", "COMMITS", "SNAPSHOT"}}
				for _, w := range res.Workspaces {
					rows = append(rows, []string{w.Id, w.Agent, w.Runner, w.RunnerState, fmt.Sprint(w.Seq), short(w.Snapshot)})
				}
				return a.table(rows)
			})
		}),
	}
}
