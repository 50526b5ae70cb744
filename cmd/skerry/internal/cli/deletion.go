package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func deletionCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "deletion", Short: "List and undo deletions of workspaces, branches and agents", Example: "  skerry deletion list"}
	return group(c, deletionList(a), deletionUndo(a))
}

func deletionList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List deletions that are pending or wait for runners (admin only)", Example: "  skerry deletion list --json", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Deletions.ListDeletions, &skerryv1.ListDeletionsRequest{}, func(res *skerryv1.ListDeletionsResponse) error {
				rows := [][]string{{"ID", "KIND", "TARGET", "STATE", "SIZE", "UNDO UNTIL", "BY", "WAITING FOR"}}
				for _, d := range res.Deletions {
					rows = append(rows, []string{d.Id, d.Kind, d.Target, d.State, display.Size(d.Bytes), display.Stamp(d.Due), d.RequestedBy, display.OrDash(strings.Join(d.WaitingFor, ","))})
				}
				return a.table(rows)
			})
		}),
	}
}

func deletionUndo(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "undo ID", Short: "Cancel a deletion during its undo period (admin only)", Example: "  skerry deletion undo del_01...", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Deletions.UndoDeletion, &skerryv1.UndoDeletionRequest{DeletionId: args[0]}, func(res *skerryv1.UndoDeletionResponse) error {
				return a.printf("%s %s is kept\n", res.Deletion.Kind, res.Deletion.Target)
			})
		}),
	}
}

type deletionResponse interface {
	proto.Message
	GetDeletion() *skerryv1.Deletion
}

type deleteFunc func(ctx context.Context, c *client.Client, target string, o *skerryv1.DeletionOptions) (deletionResponse, error)

func deleted[Res any, P interface {
	*Res
	deletionResponse
}](res *connect.Response[Res], err error) (deletionResponse, error) {
	if err != nil {
		return nil, err
	}
	return P(res.Msg), nil
}

func workspaceDelete(a *app) *cobra.Command {
	return deleting(a, &cobra.Command{
		Use: "delete WORKSPACE", Short: "Delete a workspace with its history, copies, environments and logs (admin only)",
		Example: "  skerry workspace delete ws_01... --dry-run\n  skerry workspace delete ws_01... --yes --undo-period 0",
	}, func(ctx context.Context, c *client.Client, id string, o *skerryv1.DeletionOptions) (deletionResponse, error) {
		return deleted(c.Deletions.DeleteWorkspace(ctx, connect.NewRequest(&skerryv1.DeleteWorkspaceRequest{Workspace: id, Options: o})))
	})
}

func workspaceDeleteBranch(a *app) *cobra.Command {
	return deleting(a, &cobra.Command{
		Use: "delete-branch BRANCH", Short: "Delete the copy that a moved workspace left behind (admin only)",
		Example: "  skerry workspace delete-branch br_01... --yes",
	}, func(ctx context.Context, c *client.Client, id string, o *skerryv1.DeletionOptions) (deletionResponse, error) {
		return deleted(c.Deletions.DeleteBranch(ctx, connect.NewRequest(&skerryv1.DeleteBranchRequest{Branch: id, Options: o})))
	})
}

func agentPurge(a *app) *cobra.Command {
	var descendants bool
	c := deleting(a, &cobra.Command{
		Use: "purge NAME", Short: "Delete an agent with its tokens, workspaces, instances and images, and free its name (admin only)",
		Example: "  skerry agent purge alice --dry-run\n  skerry agent purge alice --descendants --yes",
	}, func(ctx context.Context, c *client.Client, name string, o *skerryv1.DeletionOptions) (deletionResponse, error) {
		return deleted(c.Deletions.PurgeAgent(ctx, connect.NewRequest(&skerryv1.PurgeAgentRequest{Agent: name, Descendants: descendants, Options: o})))
	})
	c.Flags().BoolVar(&descendants, "descendants", false, "purge its descendants too; required if it has any")
	return c
}

// deleting gives a command the dry run, the confirmation and the undo period.
func deleting(a *app, c *cobra.Command, remove deleteFunc) *cobra.Command {
	var dryRun, yes bool
	var period time.Duration
	c.Args = cobra.ExactArgs(1)
	c.RunE = a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
		o := &skerryv1.DeletionOptions{DryRun: dryRun || !yes}
		if period < 0 {
			return usage(cmd, fmt.Errorf("--undo-period %s is negative", period))
		}
		if cmd.Flags().Changed("undo-period") {
			o.UndoS = proto.Uint32(uint32(min(period/time.Second, 1<<31)))
		}
		res, err := remove(cmd.Context(), c, args[0], o)
		if err == nil && !dryRun && !yes {
			if err = a.confirmDeletion(cmd.Context(), res.GetDeletion()); err == nil {
				o.DryRun = false
				res, err = remove(cmd.Context(), c, args[0], o)
			}
		}
		switch {
		case err != nil:
			return err
		case a.json:
			return a.printJSON(res)
		case dryRun:
			return printDeletion(a.stdout, res.GetDeletion())
		}
		d := res.GetDeletion()
		if o.UndoS != nil && o.GetUndoS() == 0 {
			return a.printf("%s %s (%s) is being deleted as %s\n", d.Kind, d.Target, display.Size(d.Bytes), d.Id)
		}
		return a.printf("%s %s (%s) will be deleted at %s; undo with: skerry deletion undo %s\n", d.Kind, d.Target, display.Size(d.Bytes), display.Stamp(d.Due), d.Id)
	})
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only show what would be deleted")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	c.Flags().DurationVar(&period, "undo-period", 0, "time until the data is erased, at most 2160h (default: the coordinator's undo_period)")
	return c
}

func (a *app) confirmDeletion(ctx context.Context, d *skerryv1.Deletion) error {
	if !isTerminal(a.stdin) {
		return errors.New("nothing was deleted: there is no terminal to confirm on; check with --dry-run, then add --yes")
	}
	if err := printDeletion(a.stderr, d); err != nil {
		return err
	}
	_, _ = fmt.Fprintf(a.stderr, "Delete %s %s? It can be undone until %s. [y/N] ", d.Kind, d.Target, display.Stamp(d.Due))
	if !a.readYes(ctx) {
		return errors.New("nothing was deleted")
	}
	return nil
}

// readYes reads the answer to a question from the terminal.
func (a *app) readYes(ctx context.Context) bool {
	typed := make(chan string, 1)
	go func() { // a read from a terminal cannot be interrupted
		line, _ := bufio.NewReader(a.stdin).ReadString('\n')
		typed <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case line := <-typed:
		return line == "y" || line == "yes"
	case <-ctx.Done():
		return false
	}
}

func printDeletion(w io.Writer, d *skerryv1.Deletion) error {
	rows := [][]string{{"WORKSPACE", "RUNNER", "WHAT", "SIZE", "NOTE"}}
	for _, item := range d.Items {
		note := "-"
		if item.LastReported {
			note = "as last reported"
		}
		rows = append(rows, []string{display.OrDash(item.Workspace), item.Runner, item.Kind, display.Size(item.Bytes), note})
	}
	if err := display.Table(w, rows); err != nil {
		return err
	}
	summary := fmt.Sprintf("total: %s (%d bytes) before deduplication and compression\n", display.Size(d.Bytes), d.Bytes)
	if len(d.Agents) > 0 {
		summary += "agents: " + strings.Join(d.Agents, ", ") + "; their artifacts stay in the project\n"
	}
	_, err := io.WriteString(w, summary)
	return err
}
